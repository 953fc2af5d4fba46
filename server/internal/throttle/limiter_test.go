package throttle

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/strakefs/strake/fs/stats"
	"github.com/strakefs/strake/internal/admin/limit"
)

type request struct {
	ctx      context.Context
	promoted atomic.Bool
}

func (r *request) Context() context.Context        { return r.ctx }
func (r *request) BeginLimitWait()                 {}
func (r *request) ContinueLimitWait(time.Duration) {}
func (r *request) EndLimitWait()                   {}
func (r *request) Promoted(time.Duration) bool     { return r.promoted.Load() }

func setRules(r *stats.Registry, values ...string) {
	var settings []stats.Setting
	for i, v := range values {
		settings = append(settings, stats.Setting{Pattern: limit.Prefix + string(rune('a'+i)), Value: v})
	}
	r.SetPermanent(settings, func(_ string, err error) { panic(err) })
}

func newLimiter(values ...string) (*Limiter, *stats.Registry) {
	r := stats.NewRegistry()
	l := New(r, "mdt.test")
	setRules(r, values...)
	return l, r
}

func sender() *Who {
	return &Who{UID: 7, GID: 8, HasUID: true, HasGID: true, Job: []byte("bin/dd.7"), Nodemap: "lab"}
}

func TestRatesHold(t *testing.T) {
	const requests = 400
	for _, c := range []struct {
		name    string
		rules   []string
		streams int
		want    time.Duration
	}{
		{name: "user", rules: []string{"ops=10 uid=7"}, streams: 1, want: 40 * time.Second},
		{name: "group", rules: []string{"ops=100 gid=8"}, streams: 8, want: 4 * time.Second},
		{name: "job", rules: []string{"bandwidth=40M jobid=*dd.?"}, streams: 4, want: 40 * time.Second},
		{name: "more waiters than debt", rules: []string{"bandwidth=4M nodemap=lab"}, streams: 40, want: 400 * time.Second},
		{name: "the strictest of three", rules: []string{"ops=20 uid=7", "ops=10 gid=8", "ops=12 nodemap=lab"}, streams: 1, want: 40 * time.Second},
		{name: "others", rules: []string{"ops=1 uid=8", "ops=1 gid=7", "ops=1 jobid=dd", "ops=1 nodemap=la"}, streams: 1},
	} {
		t.Run(c.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				l, _ := newLimiter(c.rules...)
				began := time.Now()
				var streams sync.WaitGroup
				for range c.streams {
					streams.Go(func() {
						for range requests / c.streams {
							if _, err := l.Wait(&request{ctx: t.Context()}, sender(), Cost{Ops: 1, Bytes: 4 << 20}); err != nil {
								t.Error(err)
							}
						}
					})
				}
				streams.Wait()
				if took := time.Since(began); (took - c.want).Abs() > c.want/20 {
					t.Errorf("took %v, want %v", took, c.want)
				}
			})
		})
	}
}

func TestWaitEnds(t *testing.T) {
	for _, c := range []struct {
		name string
		end  func(*request, *stats.Registry, context.CancelFunc)
		want error
	}{
		{name: "promoted", end: func(r *request, _ *stats.Registry, _ context.CancelFunc) { r.promoted.Store(true) }},
		{name: "rule removed", end: func(_ *request, r *stats.Registry, _ context.CancelFunc) { setRules(r) }},
		{name: "disconnected", end: func(_ *request, _ *stats.Registry, cancel context.CancelFunc) { cancel() }, want: context.Canceled},
	} {
		t.Run(c.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				l, registry := newLimiter("ops=1 uid=7")
				ctx, cancel := context.WithCancel(t.Context())
				defer cancel()
				r := &request{ctx: ctx}
				time.AfterFunc(time.Second, func() { c.end(r, registry, cancel) })
				waited, err := l.Wait(r, sender(), Cost{Ops: 20})
				if !errors.Is(err, c.want) || waited < time.Second || waited > time.Second+pollEvery {
					t.Errorf("waited %v, error %v", waited, err)
				}
			})
		})
	}
}

func TestDebtIsBoundedAndOutlivesOtherRules(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l, registry := newLimiter("ops=10 uid=7")
		for range 10_000 {
			l.Charge(sender(), Cost{Ops: 1})
		}
		setRules(registry, "ops=10 uid=7", "ops=1 uid=9")
		waited, _ := l.Wait(&request{ctx: t.Context()}, sender(), Cost{Ops: 1})
		if waited < debtMax || waited > debtMax+time.Second {
			t.Errorf("waited %v, want about %v", waited, debtMax)
		}
	})
}

func TestUnderTheLimitAllocatesNothing(t *testing.T) {
	l, _ := newLimiter("ops=1000000000 bandwidth=1T jobid=dd.*")
	r, who := &request{ctx: t.Context()}, &Who{Job: []byte("dd.7")}
	if n := testing.AllocsPerRun(100, func() { _, _ = l.Wait(r, who, Cost{Ops: 1, Bytes: 4096}) }); n != 0 {
		t.Errorf("%v allocations", n)
	}
}
