package metacache

import (
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/strakefs/strake/fs/attr"
	"github.com/strakefs/strake/fs/fid"
	"github.com/strakefs/strake/fs/mdc"
)

// renamingKernel records what is dropped. overtake, if not nil, runs before the first drop has its effect.
type renamingKernel struct {
	Kernel
	overtake func()
	events   []string
}

func (k *renamingKernel) DropEntries(_ fid.FID, names []Entry, _ bool) {
	if fn := k.overtake; fn != nil {
		k.overtake = nil
		fn()
	}
	k.events = append(k.events, names[0].Name)
}

// The old name must be dropped before the rename's reply, or the new one after it.
func TestRenameCarriesNoNameAwayFromItsRecall(t *testing.T) {
	for title, tt := range map[string]struct {
		nlink     uint32
		overtakes bool
		want      []string
	}{
		"a later recall":     {1, false, []string{"reply", there.name}},
		"hard links":         {2, false, []string{here.name, "reply", there.name}},
		"a recall under way": {1, true, []string{here.name, here.name, "reply", here.name}},
	} {
		c, k := newCache(), &renamingKernel{}
		c.SetKernel(k)
		out := mdc.Renamed{Moved: attr.Attr{FID: one, Mode: attr.TypeFile, Nlink: tt.nlink}}
		from, to := c.inodes.hide(here), c.inodes.hide(there)
		c.keep(&Request{at: c.changes.now()}, lookedUp(one), false, here) // while the rename is at the MDT
		if cached, _ := c.Allow(&out.Moved, here.parent, here.name); !cached {
			t.Fatal("the kernel may not cache the name")
		}
		finish := func() {
			c.Renamed(from, to, &out, false)
			k.events = append(k.events, "reply")
		}
		if tt.overtakes {
			k.overtake = finish
		} else {
			finish()
		}
		c.Revoke(one, Wanted, true)
		if !slices.Equal(k.events, tt.want) || len(c.kernel.recalled.inodes) > 0 {
			t.Errorf("%s: %q, want %q; still being recalled: %v", title, k.events, tt.want, c.kernel.recalled.inodes)
		}
	}
}

// exchangingKernel has dentries that a drop for another inode removes without expiring them. A rename then puts them back.
type exchangingKernel struct {
	Kernel
	dentries map[string]fid.FID
	expired  map[string]bool
	// before has what runs before the next drops have their effects.
	before []func()
}

func (k *exchangingKernel) DropEntries(f fid.FID, names []Entry, _ bool) {
	if len(k.before) > 0 {
		fn := k.before[0]
		k.before = k.before[1:]
		fn()
	}
	for _, e := range names {
		k.expired[e.Name] = k.expired[e.Name] || k.dentries[e.Name] == f
		if k.dentries[e.Name] != f {
			delete(k.dentries, e.Name)
		}
	}
}

// cacheBeforeExchange returns a cache whose kernel has the dentries here and there, and the MDT's reply to their exchange.
func cacheBeforeExchange(t *testing.T, linksOfTarget uint32) (*Cache, *exchangingKernel, mdc.Renamed) {
	t.Helper()
	c := newCache()
	k := &exchangingKernel{dentries: map[string]fid.FID{here.name: one, there.name: two}, expired: map[string]bool{}}
	c.SetKernel(k)
	out := mdc.Renamed{Moved: attr.Attr{FID: one, Mode: attr.TypeFile, Nlink: 1}, Target: attr.Attr{FID: two, Mode: attr.TypeFile, Nlink: linksOfTarget}}
	for e, a := range map[name]*attr.Attr{here: &out.Moved, there: &out.Target} {
		c.keep(&Request{at: c.changes.now()}, lookedUp(a.FID), false, e)
		if cached, _ := c.Allow(a, e.parent, e.name); !cached {
			t.Fatal("the kernel may not cache the name")
		}
	}
	return c, k, out
}

// One of two exchanged files is being recalled. A recall of the other must not get its new name while the old dentry there has a timeout.
func TestExchangeExpiresARecalledNameBeforeAnotherInodeGetsIt(t *testing.T) {
	c, k, out := cacheBeforeExchange(t, 2)
	from, to := c.inodes.hide(here), c.inodes.hide(there)
	k.before = []func(){
		func() { c.Renamed(from, to, &out, true) },
		func() { c.Revoke(one, Wanted, true) },
	}
	c.Revoke(two, Wanted, true)
	if !k.expired[there.name] {
		t.Errorf("the dentry of the recalled file keeps its timeout; expired are %v", k.expired)
	}
}

// A rename looks for a name's inode without a mutex. Until the name is among the recalled ones, it must find the inode and wait for that.
func TestRecalledNameIsNeverOutOfARenamesSight(t *testing.T) {
	c := newCache()
	c.keep(&Request{at: c.changes.now()}, lookedUp(one), false, here)
	if cached, _ := c.Allow(&attr.Attr{FID: one, Mode: attr.TypeFile, Nlink: 1}, here.parent, here.name); !cached {
		t.Fatal("the kernel may not cache the name")
	}
	var recall sync.WaitGroup
	defer recall.Wait()
	c.kernel.recalled.mu.Lock()
	defer c.kernel.recalled.mu.Unlock()
	recall.Go(func() { c.Revoke(one, Wanted, true) })
	time.Sleep(20 * time.Millisecond) // The recall gets as far as it can.
	if c.inodes.byName(here) == nil {
		t.Error("the name is neither with its inode nor among the recalled ones")
	}
}

// A lookup that the kernel has not asked for can see an exchange before its reply. The kernel then still has the old dentries.
func TestExchangeExpiresNamesThatALookupHasOvertaken(t *testing.T) {
	c, k, out := cacheBeforeExchange(t, 1)
	from, to := c.inodes.hide(here), c.inodes.hide(there)
	c.keep(&Request{at: c.changes.now()}, lookedUp(two), false, here)
	c.keep(&Request{at: c.changes.now()}, lookedUp(one), false, there)
	c.Renamed(from, to, &out, true)
	if !k.expired[here.name] || !k.expired[there.name] {
		t.Errorf("a dentry keeps its timeout under a name that its inode lacks; expired are %v", k.expired)
	}
}
