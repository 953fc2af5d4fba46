package osc

import (
	"context"
	"errors"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/strakefs/strake/fs/attr"
	"github.com/strakefs/strake/fs/extent"
	"github.com/strakefs/strake/fs/fid"
	"github.com/strakefs/strake/fs/rpc"
	"github.com/strakefs/strake/fs/wire/wirepb"
)

// freezing is an OST that never commits, and stops replying when told.
type freezing struct {
	numbering
	frozen atomic.Bool
}

func (f *freezing) Do(ctx context.Context, r *rpc.Request) error {
	if f.frozen.Load() {
		<-ctx.Done()
		return ctx.Err()
	}
	return f.numbering.Do(ctx, r)
}

// umount syncs and then closes. Neither waits for an OST that is away, unless a change depends on it.
func TestOnlyChangesWaitForAnAbsentOST(t *testing.T) {
	change := func(o *Object) error { return o.Punch(extent.Extent{End: extent.EOF}, attr.Time{}, 0) }
	fsync := func(o *Object) error { return o.Sync(context.Background()) }
	type steps []func(*Object) error
	for name, tc := range map[string]struct {
		before steps
		waits  bool
	}{
		"untouched":     {},
		"changed":       {steps{change}, true},
		"synced":        {steps{change, fsync}, false},
		"changed again": {steps{change, fsync, change}, true},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				ost, o := &freezing{numbering: numbering{instance: 1}}, new(Object)
				c := New(Options{Import: ost, Cache: NewCache(1 << 20), RPCBytes: 64 << 10})
				c.Connected(&wirepb.ConnectReply{Grant: 1 << 30, Instance: 1})
				o.Init(c, ObjectConfig{ID: fid.ObjectID{ID: 1}, File: fid.FID{Seq: fid.SeqFirst, OID: 1}, Holder: new(holder)})
				for _, step := range tc.before {
					if err := step(o); err != nil {
						t.Error(err)
					}
				}
				ost.frozen.Store(true)
				began := time.Now()
				ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
				defer cancel()
				err := errors.Join(c.Sync(ctx), c.Close(ctx))
				if took := time.Since(began); (err != nil) != tc.waits || (took > time.Second) != tc.waits {
					t.Errorf("after %v: %v", took, err)
				}
			})
		})
	}
}
