package mgs_test

import (
	"bytes"
	"encoding/binary"
	"log/slog"
	"strings"
	"testing"

	"golang.org/x/sync/errgroup"
	"google.golang.org/protobuf/proto"

	"github.com/strakefs/strake/fs/env"
	"github.com/strakefs/strake/fs/mgc"
	"github.com/strakefs/strake/fs/rpc"
	"github.com/strakefs/strake/fs/status"
	"github.com/strakefs/strake/fs/wire"
	"github.com/strakefs/strake/fs/wire/wirepb"
	"github.com/strakefs/strake/server/mgs"
)

func (r *registry) follower(n byte) *mgc.MGC {
	m := mgc.New(mgc.Options{Import: r.connected(n), FSName: "strake", Log: slog.New(slog.DiscardHandler)})
	r.t.Cleanup(m.Close)
	return m
}

func numberedOST(index int, server string) *wirepb.RegisterRequest {
	q := request(mgs.KindOST, int32(index), 0, server)
	binary.BigEndian.PutUint32(q.Uuid, uint32(index))
	return q
}

// registerMany registers OSTs 0 to count-1.
func registerMany(t *testing.T, i *rpc.Import, count int, server string) {
	t.Helper()
	var g errgroup.Group
	g.SetLimit(16)
	for index := range count {
		g.Go(func() error {
			_, err := register(t, i, numberedOST(index, server))
			return err
		})
	}
	must(t, g.Wait())
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// lasting is a configuration without what reports change under one version.
func lasting(c *wirepb.Config) *wirepb.Config {
	c = proto.CloneOf(c)
	c.Page = nil
	c.CapabilityKey = nil
	c.ClockNsec = 0
	for _, t := range c.Targets {
		t.State = nil
		t.Statfs = nil
		t.AgeMsec = 0
	}
	return c
}

func TestEveryChangeReachesAFollowerInFewBytes(t *testing.T) {
	const osts = 400
	server := strings.Repeat("h", 290) // Long names fill pages with few targets.
	r := start(t)
	oss := r.connected(1)
	registerMany(t, oss, osts, server)
	for _, name := range strings.Split("abcdefghijklmnopqrst", "") { // Settings of more than 4 KiB.
		must(t, r.m.SetParam(limit(t), env.New(), name, strings.Repeat("v", 250)))
	}
	follower, raw := r.follower(2), r.connected(3)
	last, err := follower.Fetch(limit(t))
	must(t, err)
	if last.SizeVT() <= wire.BodyMax || !proto.Equal(lasting(last), lasting(r.m.Config())) {
		t.Fatalf("%d targets in %d bytes are not the configuration, or fit one frame", len(last.Targets), last.SizeVT())
	}
	report := func(target *wirepb.Target) error {
		target.Kind = mgs.KindOST
		return oss.Do(limit(t), &rpc.Request{Op: wire.OpReport, Body: &wirepb.ReportRequest{Targets: []*wirepb.Target{target}}})
	}
	enter := func(q *wirepb.RegisterRequest) error {
		_, err := register(t, oss, q)
		return err
	}
	for _, c := range []struct {
		name     string
		change   func() error
		settings bool
	}{
		{name: "a restart", change: func() error { return report(&wirepb.Target{Index: 7, Instance: 2, State: []byte("serving")}) }},
		{name: "another disk", change: func() error { return report(&wirepb.Target{Index: 7, Disk: 5, State: []byte("serving")}) }},
		{name: "a hung disk", change: func() error { return report(&wirepb.Target{Index: 8, State: []byte("hung")}) }},
		{name: "a move", change: func() error { return enter(numberedOST(9, "elsewhere")) }},
		{name: "a new OST", change: func() error { return enter(numberedOST(osts+5, "new")) }},
		{name: "a drain", change: func() error { return r.m.SetActive(limit(t), 3, false) }},
		{name: "a removal", change: func() error { return r.m.Remove(limit(t), 3) }},
		{name: "a pool", change: func() error { return r.m.NewPool(limit(t), env.New(), "flash") }, settings: true},
	} {
		must(t, c.change())
		q := &wirepb.ConfigRequest{
			Fsname: []byte("strake"), Paged: true, MgsStart: last.Page.MgsStart, Since: last.Version, SettingsSum: last.Page.SettingsSum,
		}
		page := new(wirepb.Config)
		must(t, raw.Do(limit(t), &rpc.Request{Op: wire.OpConfig, Body: q, Reply: page}))
		if (page.SizeVT() >= 4<<10) != c.settings || len(page.Targets) > 1 {
			t.Errorf("%s takes %d bytes, with %d targets", c.name, page.SizeVT(), len(page.Targets))
		}
		next, err := follower.Refresh(limit(t))
		must(t, err)
		if next.Version == last.Version || !proto.Equal(lasting(next), lasting(r.m.Config())) {
			t.Fatalf("%s has not reached the follower", c.name)
		}
		last = next
	}

	must(t, r.m.Remove(limit(t), 4))
	r.stop()
	r.start()
	last, err = follower.Refresh(limit(t))
	must(t, err)
	if !proto.Equal(lasting(last), lasting(r.m.Config())) {
		t.Error("a restart of the MGS has hidden a change")
	}
}

func TestUnpagedPeersEndAtTheirBound(t *testing.T) {
	r := start(t)
	oss, old := r.connected(1), r.connected(2)
	registerMany(t, oss, wire.TargetsMax, "oss")
	if n := len(config(t, old, 0, 0).Targets); n != wire.TargetsMax {
		t.Fatalf("%d targets", n)
	}
	next := numberedOST(wire.TargetsMax, "oss")
	if _, err := register(t, oss, next); status.Of(err) != status.Refused || !strings.Contains(err.Error(), "node2") {
		t.Fatalf("one target more than a connected peer takes: %v", err)
	}
	known := numberedOST(0, "moved")
	known.FailureDomain = bytes.Repeat([]byte{'d'}, 8)
	_, err := register(t, oss, known)
	must(t, err)

	must(t, old.Close(limit(t)))
	_, err = register(t, oss, next)
	must(t, err)
	q := &wirepb.ConfigRequest{Fsname: []byte("strake")}
	err = r.connected(3).Do(limit(t), &rpc.Request{Op: wire.OpConfig, Body: q, Reply: new(wirepb.Config)})
	if status.Of(err) != status.Refused || !strings.Contains(err.Error(), "upgrade this node") {
		t.Errorf("an unpaged peer beyond its bound: %v", err)
	}
}
