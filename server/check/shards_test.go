package check_test

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/strakefs/strake/fs/env"
	"github.com/strakefs/strake/fs/fid"
	"github.com/strakefs/strake/fs/layout"
	"github.com/strakefs/strake/server/check"
	"github.com/strakefs/strake/server/internal/mdd"
	"github.com/strakefs/strake/server/internal/mdd/record"
	"github.com/strakefs/strake/server/mdt"
	"github.com/strakefs/strake/server/osp"
	"github.com/strakefs/strake/server/ost"
	"github.com/strakefs/strake/store"
	"github.com/strakefs/strake/store/boltdev"
)

const stripeBytes = 64 << 10

func objectPath(base string, id int) string { return fmt.Sprintf("%s/ost0/O/0/d%d/%[2]d", base, id) }

// codedFile returns the base directory of a file that is coded as 2+1, in the objects 1 to 3. As data, its parity would make it longer.
func codedFile(t *testing.T, change func(*layout.Component)) string {
	base, lengths := oneFile(t), []uint64{stripeBytes, 100, stripeBytes}
	l := layout.Plain(2, stripeBytes)
	c := &l.Components[0]
	c.SetCode(layout.Code{Data: 2, Parity: 1})
	c.Flags, c.Seal = layout.FlagInit, &layout.Seal{Coded: true}
	for i, length := range lengths {
		o := layout.Copy{Stripe: layout.Stripe{Object: fid.ObjectID{ID: uint64(i + 1)}}, Index: layout.StripeIndex(i), Mirror: 1}
		if i == 2 {
			c.Seal.Objects = append(c.Seal.Objects, o)
			break
		}
		c.Stripes, c.Copies = append(c.Stripes, o.Stripe), append(c.Copies, o)
		c.Seal.Shards = append(c.Seal.Shards, layout.Shard{Length: length, Blocks: length / 512})
	}
	c.Seal.Shards[1].Blocks = 8
	change(c)
	must(t, l.Check())

	var owner fid.FID
	edit(t, base+"/mdt0", "inode", func(kv store.KV, tx *store.Tx) {
		must(t, kv.Scan(env.New(), 0, nil, nil, func(k, v []byte) bool {
			if n := new(record.Inode); n.DecodeRecord(k, v) == nil && len(n.Layout) > 0 {
				owner, n.Layout, n.Size, n.SizeValid = n.FID, l.Append(nil), stripeBytes+100, true
				tx.Put(0, bytes.Clone(k), n.AppendTo(nil))
			}
			return true
		}))
	})
	edit(t, base+"/mdt0", "ost_last_used", func(_ store.KV, tx *store.Tx) {
		k, v := osp.PutLastUsed(0, 3)
		tx.Put(0, k, v)
	})
	m, err := boltdev.Open(boltdev.Options{Dir: base + "/mdt0", Specs: check.MDTSpecs()})
	must(t, err)
	ns, err := mdd.New(m, mdd.Tables(mdt.TablesAt(0)), key, m.Publish)
	must(t, err)
	_, err = ns.Index.Discard()
	must(t, errors.Join(err, ns.Index.Build(t.Context()), m.Close()))

	o, err := boltdev.Open(boltdev.Options{Dir: base + "/ost0", Specs: ost.Specs()})
	must(t, err)
	r := ost.NewRepairer(o)
	must(t, r.Destroy(t.Context(), fid.ObjectID{ID: 1})) // Its record says that it is empty.
	must(t, o.Objects().Create([]fid.ObjectID{{ID: 1}, {ID: 2}, {ID: 3}}))
	for i, length := range lengths {
		must(t, os.WriteFile(objectPath(base, i+1), make([]byte, length), 0o600))
		must(t, r.SetObject(t.Context(), ost.Object{ID: fid.ObjectID{ID: uint64(i + 1)}, Owner: owner, Stripe: uint32(i), Owned: true, UID: 1, Size: length}))
	}
	must(t, errors.Join(r.SetLast(t.Context(), 0, 3), o.Close()))
	return base
}

func TestShardsOfACodedFile(t *testing.T) {
	for name, c := range map[string]struct {
		change         func(*layout.Component)
		missing, short []int
		// repaired are the kinds of findings that the repair ends, and lost those that stay.
		repaired, lost []string
	}{
		"whole":             {},
		"a missing stripe":  {missing: []int{1}, repaired: []string{check.KindBadCopy}},
		"missing parity":    {missing: []int{3}, repaired: []string{check.KindBadCopy}},
		"a short stripe":    {short: []int{2}, repaired: []string{check.KindBadCopy, string(ost.ProblemShortObject)}},
		"one shard too few": {missing: []int{1}, short: []int{3}, lost: []string{check.KindMissingObject, string(ost.ProblemShortObject)}},
		"a length that is not the seal's": {
			change: func(c *layout.Component) { c.Seal.Shards[1].Length = 200 }, repaired: []string{check.KindBadCopy, check.KindSize},
		},
		"a stripe that is known to be lost": {
			change: func(c *layout.Component) { c.Seal.Shards[0].Lost = true }, missing: []int{1}, repaired: []string{"heal-queue"},
		},
		"parity that is being computed": {
			change: func(c *layout.Component) {
				c.Seal.Coded, c.Seal.Shards, c.Seal.Objects[0].State = false, nil, layout.Syncing
			},
			short: []int{3}, repaired: []string{"heal-queue"},
		},
	} {
		t.Run(name, func(t *testing.T) {
			if c.change == nil {
				c.change = func(*layout.Component) {}
			}
			base := codedFile(t, c.change)
			for _, id := range c.missing {
				must(t, os.Remove(objectPath(base, id)))
			}
			for _, id := range c.short {
				must(t, os.Truncate(objectPath(base, id), 10))
			}
			found, err := run(t.Context(), base, check.Options{Repair: true})
			must(t, err)
			var repaired, lost []string
			for _, f := range found {
				if f.Repaired {
					repaired = append(repaired, f.Kind)
				} else {
					lost = append(lost, f.Kind)
				}
			}
			slices.Sort(lost)
			slices.Sort(repaired)
			if !slices.Equal(repaired, c.repaired) || !slices.Equal(lost, c.lost) {
				t.Errorf("%+v, want %v repaired and %v lost", found, c.repaired, c.lost)
			}
			for _, id := range c.missing {
				if _, err := os.Stat(objectPath(base, id)); !errors.Is(err, os.ErrNotExist) {
					t.Errorf("object %d was made anew: %v", id, err)
				}
			}
		})
	}
}

func TestDumpOfCodes(t *testing.T) {
	for name, c := range map[string]struct {
		change func(*layout.Component)
		want   []string
	}{
		"coded":    {func(*layout.Component) {}, []string{`"ec":"2+1"`, `"coded":true`, `"parity":true`, `"length":100`, `"saved_blocks":8`}},
		"mirrored": {(*layout.Component).Unseal, []string{`{"cold_since":`}},
	} {
		t.Run(name, func(t *testing.T) {
			set, err := check.Open([]string{codedFile(t, c.change) + "/mdt0"}, false)
			must(t, err)
			var all strings.Builder
			for _, table := range []string{"inode", "shapes", "ost_index"} {
				must(t, set.Dumps()[0].Table(t.Context(), table, func(f check.Fields) bool {
					b, err := f.MarshalJSON()
					must(t, err)
					all.Write(b)
					return true
				}))
			}
			must(t, set.Close())
			for _, want := range c.want {
				if !strings.Contains(all.String(), want) {
					t.Errorf("no %s in %s", want, &all)
				}
			}
		})
	}
}
