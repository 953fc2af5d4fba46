package mgs

import (
	"bytes"
	"context"
	"slices"

	"github.com/strakefs/strake/fs/env"
	"github.com/strakefs/strake/fs/layout"
	"github.com/strakefs/strake/fs/status"
	"github.com/strakefs/strake/fs/wire/wirepb"
	"github.com/strakefs/strake/store"
)

// Bounds of pools, to keep a configuration under one frame: a pool takes its name and a bit for each OST.
const (
	poolsMax     = 128
	poolBytesMax = 24 << 10
)

// NewPool makes a pool without OSTs. It returns when that is on disk, as the other changes do. Errors: status.Exist, status.Invalid for the
// name, status.NoSpace for one pool too many.
func (m *MGS) NewPool(ctx context.Context, e *env.Env, name string) error {
	if err := layout.CheckPoolName(name); err != nil {
		return err
	}
	return m.changePool(ctx, e, name, func(old *wirepb.Pool) (*wirepb.Pool, error) {
		if old != nil {
			return old, status.Errorf(status.Exist, "pool %s.%s already exists", m.o.FSName, name)
		}
		return &wirepb.Pool{Name: []byte(name)}, nil
	})
}

// DestroyPool removes a pool that has no OSTs any more. Layouts that name it stay as they are: new files then go to any OST. Errors:
// status.NotExist, status.NotEmpty.
func (m *MGS) DestroyPool(ctx context.Context, e *env.Env, name string) error {
	return m.changePool(ctx, e, name, func(old *wirepb.Pool) (*wirepb.Pool, error) {
		switch {
		case old == nil:
			return nil, m.noPool(name)
		case len(old.Osts) > 0:
			return old, status.Errorf(status.NotEmpty, "pool %s.%s is not empty, please remove all members", m.o.FSName, name)
		}
		return nil, nil
	})
}

// AddToPool makes OSTs members of a pool, given by index. What cannot be added has its error in the answer, nil stands for the others: status.Exist for a
// member, status.NotExist for an OST that has never registered. The error is of the pool.
func (m *MGS) AddToPool(ctx context.Context, e *env.Env, name string, osts []uint32) ([]error, error) {
	return m.changeMembers(ctx, e, name, osts, func(members []layout.OSTIndex, ost layout.OSTIndex) ([]layout.OSTIndex, error) {
		target := TargetName(m.o.FSName, KindOST, uint32(ost))
		switch {
		case m.targets[targetKey{KindOST, uint32(ost)}] == nil:
			return members, status.Errorf(status.NotExist, "OST %s_UUID is not part of the '%s' fs.", target, m.o.FSName)
		case slices.Contains(members, ost):
			return members, status.Errorf(status.Exist, "OST %s_UUID is already in pool %s.%s", target, m.o.FSName, name)
		}
		return append(members, ost), nil
	})
}

// RemoveFromPool is the opposite of AddToPool; status.NotExist for what is no member.
func (m *MGS) RemoveFromPool(ctx context.Context, e *env.Env, name string, osts []uint32) ([]error, error) {
	return m.changeMembers(ctx, e, name, osts, func(members []layout.OSTIndex, ost layout.OSTIndex) ([]layout.OSTIndex, error) {
		i := slices.Index(members, ost)
		if i < 0 {
			return members, status.Errorf(status.NotExist, "OST %s_UUID not found in pool %s.%s", TargetName(m.o.FSName, KindOST, uint32(ost)), m.o.FSName, name)
		}
		return slices.Delete(members, i, i+1), nil
	})
}

func (m *MGS) noPool(name string) error {
	return status.Errorf(status.NotExist, "pool %s.%s not found", m.o.FSName, name)
}

// changeMembers runs change for each OST, with m.mu held, and keeps the members that come of it.
func (m *MGS) changeMembers(ctx context.Context, e *env.Env, name string, osts []uint32,
	change func(members []layout.OSTIndex, ost layout.OSTIndex) ([]layout.OSTIndex, error)) ([]error, error) {
	each := make([]error, len(osts))
	err := m.changePool(ctx, e, name, func(old *wirepb.Pool) (*wirepb.Pool, error) {
		if old == nil {
			return nil, m.noPool(name)
		}
		members := layout.OSTsOf(old.Osts)
		for i, ost := range osts {
			members, each[i] = change(members, layout.OSTIndex(ost))
		}
		bits := layout.OSTBits(members)
		if bytes.Equal(bits, old.Osts) {
			return old, nil
		}
		return &wirepb.Pool{Name: old.Name, Osts: bits}, nil
	})
	return each, err
}

// changePool replaces a pool by what change makes of it, with m.mu held: nil stands for no pool, and the same one for no change.
func (m *MGS) changePool(ctx context.Context, e *env.Env, name string, change func(old *wirepb.Pool) (*wirepb.Pool, error)) error {
	return m.update(ctx, e, func(tx *store.Tx) (func(), error) {
		i, found := slices.BinarySearchFunc(m.pools, name, func(p *wirepb.Pool, name string) int { return bytes.Compare(p.Name, []byte(name)) })
		var old *wirepb.Pool
		pools := slices.Clone(m.pools) // Views that were given out keep theirs.
		if found {
			old, pools = m.pools[i], slices.Delete(pools, i, i+1)
		}
		next, err := change(old)
		if err != nil || next == old {
			return nil, err
		}
		apply := func() { m.pools = pools }
		if next == nil {
			tx.Delete(m.o.Table, poolKey(name))
			return apply, nil
		}
		pools = slices.Insert(pools, i, next)
		if err := checkPools(pools); err != nil {
			return nil, err
		}
		return apply, m.putMessage(tx, poolKey(name), next)
	})
}

func poolKey(name string) []byte { return append([]byte{'o'}, name...) }

// checkPools refuses more than a configuration can hold.
func checkPools(pools []*wirepb.Pool) error {
	size := 0
	for _, p := range pools {
		size += p.SizeVT() + 4
	}
	if len(pools) > poolsMax || size > poolBytesMax {
		return status.Errorf(status.NoSpace, "mgs: %d pools of %d bytes are more than the configuration can hold", len(pools), size)
	}
	return nil
}
