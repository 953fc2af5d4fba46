package lfs

import (
	"fmt"
	"os"
	"strings"
	"testing"

	"github.com/strakefs/strake/fs/layout"
	"github.com/strakefs/strake/fs/virtual"
)

// sketch has the id, pool and flags of each entry of a layout.
func sketch(l *layout.Layout) (text string) {
	full := l.Clone()
	full.Inherit()
	for _, e := range byMirror(&full).Components {
		text += fmt.Sprintf("%x:%s:%s ", e.ID, e.Pool, flagsText(e.Flags))
	}
	return strings.TrimSpace(text)
}

func TestMirrorsOfADirectory(t *testing.T) {
	m := newMount(t)
	for flags, want := range map[string]string{
		"-N2":                                   "1::0 10002:fast:0 20002:fast:0",
		"-N 2":                                  "1::0 10002:fast:0 20002:fast:0",
		"-N1":                                   "1::0 10002:fast:0",
		"-c 2 -N2 -i 1":                         "10001::0 20001::0",
		"-N --flags prefer -N -p none":          "1::0 10002:fast:prefer 20002::0",
		"-N -E 1M -E eof -N -E 1M -E -1 -pfast": "10001::0 10002::0 20001::0 20002:fast:0",
		"-N2 -E eof -z 64M":                     "10001::0 10002::extension 20001::0 20002::extension",
		"-N -c 1 -N -c 2":                       sameGeometry,
		"-N2 -N2":                               "at most 3",
		"-N0":                                   "from 1 to 3",
		"-N2 -E 64K -L mdt":                     "need a component on OSTs",
		"-N -N -p slow":                         "slow",
	} {
		t.Run(flags, func(t *testing.T) {
			m.want(t, 0, "", "", "setstripe", "-E", "64K", "-L", "mdt", "-E", "eof", "-p", "fast", m.dir)
			if _, errs, code := lfs(t, strings.Fields("setstripe "+flags+" "+m.dir)...); code != 0 {
				if !strings.Contains(errs, want) {
					t.Errorf("%s, want %s", errs, want)
				}
				return
			}
			l, err := getLayout(m.dir)
			if err != nil || sketch(l) != want {
				t.Fatalf("%v: %s, want %s", err, sketch(l), want)
			}
			out, _, _ := lfs(t, "getstripe", "-dy", m.dir)
			if l, err = parseLayout([]byte(out)); err != nil || sketch(l) != want {
				t.Errorf("through YAML: %v, %+v\n%s", err, l, out)
			}
		})
	}
}

// degraded has two stripes. Mirror 3 lacks the first, and its second is being copied.
func degraded() *layout.Layout {
	l := layout.Plain(2, 1<<20)
	c := &l.Components[0]
	c.Flags, c.Stripes = layout.FlagInit, []layout.Stripe{{OST: 0}, {OST: 1}}
	c.Expand()
	c.Mirrors = append(c.Mirrors, layout.Mirror{ID: 3})
	c.Copies = append(c.Copies, layout.Copy{Stripe: layout.Stripe{OST: 2}, Index: 1, Mirror: 3, State: layout.Syncing})
	return &l
}

func TestADegradedFile(t *testing.T) {
	m := newMount(t)
	file := m.dir + "/f"
	m.want(t, 0, "", "", "setstripe", "-c", "2", file)
	m.mu.Lock()
	m.root.GetChild("f").Operations().(*node).layout = degraded().Append(nil)
	m.mu.Unlock()
	step := func(verb, cursor string, r virtual.MirrorResult) {
		m.setJSON(t, virtual.MirrorQuery{Verb: verb, Cursor: []byte(cursor)}.Name(), r)
	}
	says := func(words string, code int, want string) {
		t.Helper()
		if out, errs, got := lfs(t, append(strings.Fields(words), file)...); got != code || !strings.Contains(out+errs, want) {
			t.Errorf("lfs %s: status %d, %s%s, want %d, %s", words, got, out, errs, code, want)
		}
	}
	says("getstripe -N", 0, "2\n")
	says("getstripe --mirror-index=2 -I", 0, "196609\n")
	says("getstripe --mirror-id=3 --component-flags", 0, "init,stale\n")
	says("getstripe", 0, "- 1: { l_ost_idx: 2, l_fid: [0x0:0x0:0x0], l_state: syncing }")
	says("find -N +1 --mirror-state sp --mirror-state ^ro --ost 2 --comp-flags stale", 0, file)
	says("mirror resync", 1, "without mirrors: upgrade it")
	says("mirror resync --only 1", 0, "")
	says("mirror resync --only 2", 1, "has no mirror 2")
	step(virtual.MirrorResync, "", virtual.MirrorResult{Problem: "no room"})
	says("mirror extend -rN=2", 1, "not in sync yet: no room")
	says("mirror extend -N2", 1, "would have 4 mirrors")
	says("mirror extend -N -c 1", 1, sameGeometry)
	step(virtual.MirrorVerify, "", virtual.MirrorResult{Cursor: []byte("on")})
	step(virtual.MirrorVerify, "on", virtual.MirrorResult{Differences: []virtual.MirrorDifference{{Mirror: 3, Primary: 1, OST: 2, End: 4096, Damaged: true}}})
	says("mirror verify", 1, "chunk [0x0, 0x1000) of mirror 3 on OST 2 is damaged")
	says("mirror verify --only 1", 0, "")
	says("mirror split", 2, "name the mirror")
	says("mirror split --mirror-id 3 -f "+file, 1, "file exists")
	if _, err := os.Stat(file); err != nil {
		t.Error(err)
	}
}
