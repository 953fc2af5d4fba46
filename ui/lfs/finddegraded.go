package lfs

import (
	"github.com/strakefs/strake/fs/layout"
	"github.com/strakefs/strake/fs/virtual"
)

// reachableOSTs are the OSTs that a mount is connected to, by the path of the command line that lies on the mount.
type reachableOSTs map[string]map[layout.OSTIndex]bool

// copyWords are the tests -degraded and -lost, which find the files that lctl rebuild_status counts under those names.
func copyWords() []word {
	named := func(name string, holds func(degraded, lost bool) bool) word {
		return word{names: name, bare: true, test: func(q *query, _ string) (test, error) {
			q.reachable = reachableOSTs{}
			return test{needs: needAttr | needLayout, files: true, holds: func(e *found) bool {
				return holds(lacksCopies(&e.layout, q.reachable[e.dir[:e.from]]))
			}}, nil
		}}
	}
	return []word{named("degraded", func(degraded, _ bool) bool { return degraded }), named("lost", func(_, lost bool) bool { return lost })}
}

// lacksCopies reports whether a stripe has no usable copy (lost), or else whether one has fewer than it asks for (degraded).
func lacksCopies(l *layout.Layout, up map[layout.OSTIndex]bool) (degraded, lost bool) {
	for i := range l.Components {
		c := &l.Components[i]
		if c.Coded() {
			short, gone := lacksShards(c, up)
			if gone {
				return false, true
			}
			degraded = degraded || short
			continue
		}
		for k, primary := range c.Stripes {
			usable := 0
			if len(c.Mirrors) > 0 {
				for _, o := range c.CopiesOf(layout.StripeIndex(k)) {
					if up[o.OST] && o.State == layout.InSync {
						usable++
					}
				}
			} else if up[primary.OST] {
				usable = 1
			}
			if usable == 0 {
				return false, true
			}
			degraded = degraded || usable < len(c.Mirrors)
		}
	}
	return degraded, false
}

// learnReachable asks a path's mount for its connections, if the query needs that, and returns false after an error.
// Precondition: no looker runs yet.
func (f *search) learnReachable(path string) bool {
	if f.q.reachable == nil {
		return true
	}
	info, err := getInfo(path)
	if err != nil {
		f.fail(path, err)
		return false
	}
	up := map[layout.OSTIndex]bool{}
	for _, t := range info.Targets {
		if t.Kind == virtual.KindOST {
			up[layout.OSTIndex(t.Index)] = t.State == virtual.Active
		}
	}
	f.q.reachable[path] = up
	return true
}
