package bench

import (
	"context"
	"crypto/rand"
	"errors"
	"path/filepath"

	"golang.org/x/sys/unix"

	"github.com/strakefs/strake/fs/attr"
	"github.com/strakefs/strake/fs/fid"
	"github.com/strakefs/strake/fs/mdc"
)

// strayWrites for a create count as none: a client takes new FIDs now and then, and each commit has records of its own.
const strayWrites = 0.05

// attributes is LU-13239 and LU-12151.
func (r *seedRun) attributes(ctx context.Context) error {
	f, late := r.found, controlOf(r.mds(), "mdt.*.control_late_attributes")
	cost, err := r.storeCosts(ctx, late)
	if err != nil {
		return err
	}
	ours, control := cost[armOurs], cost[armControl]
	f.require("inode puts per create", ours.inodePuts, "exactly 1", ours.inodePuts == 1)
	f.require("dirent puts per create", ours.direntPuts, "exactly 1", ours.direntPuts == 1)
	f.require("updates of the parent per create", ours.deltas, "exactly 1", ours.deltas == 1)
	f.atMost("transactions per create", ours.transactions, 1+strayWrites)
	field, err := newQuotaField(r.s)
	if err != nil {
		return err
	}
	defer field.top.Close()
	if err := field.limit(ctx, true); err != nil {
		return err
	}
	if err := r.userCosts(ctx, ours); err != nil {
		return err
	}
	put, user := f.about(1, "creates, same put/set afterwards"), f.compare(0.97, "creates on a mount, user/root")
	err = r.decide(ctx, spellOf(func() error {
		g, err := r.simulatedCreates(ctx, 0)
		if err != nil {
			return err
		}
		return r.switchedWrites(ctx, put, late, g)
	}, put), spellOf(func() error { return r.userAndRoot(ctx, field, user) }, user))
	if err != nil {
		return err
	}
	f.beside("creates a second, set afterwards -> same put", "39.2k -> 40.4k", "%.0f -> %.0f", put.Rates[armControl], put.Rates[armOurs])
	f.beside("transactions per create", "-", "%.2f -> %.2f", control.transactions, ours.transactions)
	f.beside("inode puts per create", "one fewer", "%.2f -> %.2f", control.inodePuts, ours.inodePuts)
	f.beside("all store writes per create", "-", "%.2f -> %.2f", control.steps, ours.steps)
	f.beside("their bytes in the txg", "-", "%.0f -> %.0f", control.bytes, ours.bytes)
	f.beside("records committed per create", "-", "%.2f -> %.2f", control.records, ours.records)
	f.beside("creates a second, user and root", "108k and 176k -> 185k both (LU-12151)", "%.0f and %.0f", user.Rates[armOurs], user.Rates[armControl])
	return r.streamAfter(ctx)
}

// simulated is the experiment's one client without a kernel.
func (r *seedRun) simulated(ctx context.Context) (*simClient, error) {
	_, err := r.crowd.grow(ctx, 1)
	return r.crowd.clients[0], err
}

// simulatedCreates keeps the MDS busy with a user's creates in a new folder. Through a mount most of the time would be the kernel's and the client's.
func (r *seedRun) simulatedCreates(ctx context.Context, user uint32) (gang, error) {
	c, err := r.simulated(ctx)
	if err != nil {
		return gang{}, err
	}
	var folder mdc.Entry
	err = c.mdc.Create(ctx, &c.who, fid.Root, rand.Text(), &mdc.Creation{Mode: unix.S_IFDIR | 0o777}, &folder)
	who := mdc.Caller{Cred: attr.Cred{UID: user, GID: user}}
	return gang{workers: simInFlight, step: func(worker, n int) error {
		var e mdc.Entry
		defer c.mdc.Settle(&e)
		return c.mdc.Create(ctx, &who, folder.Attr.FID, simName(n*simInFlight+worker), &mdc.Creation{Mode: unix.S_IFREG | 0o644}, &e)
	}}, err
}

// storeCost is what one create asks of the MDT's store. steps are writes to any table; records are what is left of them when a txg is committed.
type storeCost struct{ inodePuts, deltas, direntPuts, steps, bytes, records, transactions float64 }

// storeCosts is storeCostOf root's creates in each arm.
func (r *seedRun) storeCosts(ctx context.Context, l lever) (cost [2]storeCost, err error) {
	err = l.each(ctx, func(arm int) (err error) {
		cost[arm], err = r.storeCostOf(ctx, 0)
		return err
	})
	return cost, err
}

// storeCostOf reads the store's counters around a user's creates, from one commit to another.
func (r *seedRun) storeCostOf(ctx context.Context, user uint32) (storeCost, error) {
	g, err := r.simulatedCreates(ctx, user)
	if err != nil {
		return storeCost{}, err
	}
	var sums [2]struct{ inodes, deltas, dirents, steps, bytes, records, transactions int64 }
	read := func(i int) error {
		const at = "osd-strake.*."
		s := &sums[i]
		return errors.Join(r.crowd.clients[0].commit(ctx), figuresOf(ctx, r.servers[:1], map[string]*int64{
			at + "table_inode.published": &s.inodes, at + "table_inode.deltas": &s.deltas, at + "table_dirent.published": &s.dirents,
			at + "table_*.published": &s.steps, at + "txg_bytes": &s.bytes, at + "table_*.puts": &s.records, at + "txg_transactions": &s.transactions}))
	}
	early := read(0)
	count, err := g.times(ctx, r.counted())
	err = errors.Join(early, err, read(1))
	each := func(n int64) float64 { return float64(n) / count }
	was, is := sums[0], sums[1]
	deltas := is.deltas - was.deltas
	return storeCost{each(is.inodes - was.inodes - deltas), each(deltas), each(is.dirents - was.dirents),
		each(is.steps - was.steps), each(is.bytes - was.bytes), each(is.records - was.records), each(is.transactions - was.transactions)}, err
}

// userCosts requires that a user with quota limits makes the store do no more for a create than root does.
func (r *seedRun) userCosts(ctx context.Context, root storeCost) error {
	user, err := r.storeCostOf(ctx, ordinary)
	r.found.atMost("store writes per create of a user, beyond root's", user.steps-root.steps, strayWrites)
	return err
}

// userAndRoot lets one thread create files, as an ordinary user with limits and as root in turn.
func (r *seedRun) userAndRoot(ctx context.Context, field *quotaField, found *comparison) error {
	c, err := newCrew(int(field.top.Fd()), 1, rand.Text())
	if err != nil {
		return errors.Join(err, c.leave())
	}
	m := &c.members[0]
	defer unix.Close(m.folder)
	var wanted, current int // user ids; only the worker can change that of its thread
	to := func(arm int) error { wanted = [...]int{armOurs: ordinary, armControl: 0}[arm]; return nil }
	err = r.duringWrites(ctx, found, to, gang{workers: 1, threads: true, step: func(int, int) error {
		if current != wanted {
			if err := become(wanted); err != nil {
				return err
			}
			current = wanted
		}
		return m.create()
	}})
	return errors.Join(err, dropLocks(ctx, r.mounters()))
}

// streamAfter writes and reads a large file, once. Both arms leave the same inode, so there is nothing to compare.
func (r *seedRun) streamAfter(ctx context.Context) error {
	path := filepath.Join(r.s.mnts[0], "stream")
	_, written, err := StreamWrite(ctx, path, int64(max(r.files/256, 1))*StreamBlock)
	if err != nil {
		return err
	}
	read, err := StreamRead(ctx, path)
	r.found.beside("streaming afterwards: write with fsync, read", "-", "%.0f and %.0f MiB/s", written.PerSecond()/(1<<20), read.PerSecond()/(1<<20))
	return err
}
