package server

import (
	"fmt"
	"strconv"
	"strings"
	"unicode"

	"github.com/strakefs/strake/fs/fid"
	"github.com/strakefs/strake/fs/stats"
	"github.com/strakefs/strake/fs/wire/wirepb"
	"github.com/strakefs/strake/server/internal/scrub"
	"github.com/strakefs/strake/server/target"
	"github.com/strakefs/strake/store"
	"github.com/strakefs/strake/store/boltdev"
)

// scrubbed is an MDT or an OST.
type scrubbed interface {
	Target() *target.Target
	Scrub() scrub.Target
	ScrubTable() store.Table
}

// newScrubber makes the scrubber of a target that is not served yet. startScrubbers sets it to work.
func (n *Node) newScrubber(t scrubbed, dev *boltdev.Device) (*scrub.Scrubber, error) {
	name := t.Target().Name()
	s, err := scrub.New(scrub.Options{
		Name: name, Target: t.Scrub(), Database: dev, Table: t.ScrubTable(), Load: n.load, Recovering: t.Target().Recovering, Log: n.log,
		Crowded: new(scrub.HostMeter).Crowded,
	})
	if err != nil {
		return nil, fmt.Errorf("%s: state of the scrub: %w", name, err)
	}
	if n.o.Stats != nil {
		s.Register(n.o.Stats)
	}
	t.Target().ServeDamaged(s.Serve)
	n.scrubbers = append(n.scrubbers, s)
	n.mu.Lock()
	defer n.mu.Unlock()
	n.loads = append(n.loads, t.Target().Requests)
	if ost, ok := t.(interface{ ReadBytes() int64 }); ok { // Clients of this host read without requests.
		n.loads = append(n.loads, func() int64 { return ost.ReadBytes() >> 16 })
	}
	return s, nil
}

// startScrubbers runs them until the node closes. Permanent parameters must have been applied.
func (n *Node) startScrubbers() {
	for _, s := range n.scrubbers {
		n.scrubbing.Go(func() { s.Run(n.ctx) })
	}
	if n.mgs != nil {
		n.scrubbing.Go(n.announceDamage)
	}
}

// load grows with what applications ask of any target of this node, since the targets share processors and often a disk.
func (n *Node) load() (sum int64) {
	n.mu.Lock()
	loads := n.loads
	n.mu.Unlock()
	for _, load := range loads {
		sum += load()
	}
	return sum
}

// find is damage that a target has reported to the MGS of this node.
type find struct {
	target string
	damage *wirepb.Damage
}

// maxFinds bounds the finds that wait for their event. Further ones get none; the target's log and ledger have them.
const maxFinds = 4 * scrub.MaxNews

// foundDamage is mgs.Options.Damaged.
func (n *Node) foundDamage(target string, d *wirepb.Damage) {
	select {
	case n.finds <- find{target, d}:
	default:
	}
}

// announceDamage makes an event of each find. It runs beside the MDT, which alone knows the file's path.
func (n *Node) announceDamage() {
	for {
		select {
		case <-n.ctx.Done():
			return
		case f := <-n.finds:
			title := "is damaged"
			if file := (fid.FID{Seq: fid.Seq(f.damage.Seq), OID: f.damage.Oid}); !file.IsZero() {
				title = "has a damaged file, " + n.nameOf(file)
			}
			n.o.Stats.Note(stats.Event{Kind: stats.EventDamage, Trouble: 2, Subject: f.target, Title: title, Cause: quoteIfOdd(string(f.damage.Detail))})
		}
	}
}

// nameOf is a file's first path and its FID, or the FID alone.
func (n *Node) nameOf(file fid.FID) string {
	if n.HasMDT() {
		if paths, err := n.Paths(file); err == nil && len(paths) > 0 {
			return quoteIfOdd("/"+strings.TrimPrefix(paths[0], "/")) + " " + file.String()
		}
	}
	return file.String()
}

// quoteIfOdd quotes text that has bytes which do not print.
func quoteIfOdd(text string) string {
	if strings.ContainsFunc(text, func(r rune) bool { return !unicode.IsPrint(r) || r == unicode.ReplacementChar }) {
		return strconv.Quote(text)
	}
	return text
}
