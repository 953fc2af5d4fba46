package rpc_test

import (
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/strakefs/strake/fs/env"
	"github.com/strakefs/strake/fs/rpc"
	"github.com/strakefs/strake/fs/stats"
	"github.com/strakefs/strake/fs/wire"
)

func TestAClientTellsALimitFromAHang(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, "pipe")
		hang := make(chan struct{})
		defer close(hang)
		c.target.serve = func(e *env.Env, call *rpc.Call) error {
			e.WillWait()
			if call.Header.Op == wire.OpLookup {
				call.BeginLimitWait()
				for began := time.Now(); time.Since(began) < time.Minute; time.Sleep(time.Second) {
					call.ContinueLimitWait(time.Since(began))
				}
				call.EndLimitWait()
			}
			<-hang
			return nil
		}
		c.start()
		registry := stats.NewRegistry()
		i := c.connect(func(o *rpc.ImportOptions) { o.Stats = registry })
		expect := func(name string, op wire.Op) {
			t.Helper()
			var text string
			_ = registry.Walk("*.*."+name, func(e stats.Entry) error {
				text = e.Text()
				return nil
			})
			if !strings.Contains(text, op.String()) {
				t.Errorf("%s is %q, want %v", name, text, op)
			}
		}
		for _, op := range []wire.Op{wire.OpLookup, wire.OpGetattr} {
			go func() { _ = i.Do(t.Context(), &rpc.Request{Op: op}) }()
			time.Sleep(20 * time.Second)
		}
		expect("oldest_request", wire.OpLookup)
		expect("oldest_unlimited_request", wire.OpGetattr)
		time.Sleep(time.Minute) // The lookup has passed its limit, and hangs too.
		expect("oldest_unlimited_request", wire.OpLookup)
	})
}
