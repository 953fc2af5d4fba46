package auth

import (
	"context"
	"os"
	"testing"
	"time"

	"github.com/strakefs/strake/fs/rpc"
	"github.com/strakefs/strake/internal/takeover"
)

func TestSuccessorIsTheSameNode(t *testing.T) {
	d := &desk{s: newSigner()}
	o := open(t, d, HomeID)
	var held takeover.Credential
	o.Hold = func(c takeover.Credential) { held = c }
	first := new(Guard)
	k := must(Join(t.Context(), first, o))
	must(0, k.renewOnce(t.Context(), first.Credential()))
	other := guardOf(d.s, 6, rpc.RoleClient, 0).Credential()
	o.Token = "no token"
	for _, tc := range []struct {
		name   string
		change func() error
	}{
		{"another node's file", func() error { return other.save(held.Path) }},
		{"a damaged file", func() error { return os.Truncate(held.Path, 100) }},
		{"no directory", func() error { return os.RemoveAll(o.Dir) }},
	} {
		must(0, tc.change())
		o.Inherited = new(held)
		g := new(Guard)
		if _, err := Join(t.Context(), g, o); err != nil {
			t.Fatalf("%s: %v", tc.name, err)
		}
		if got, want := g.Credential().Certificate, first.Credential().Certificate; got != want {
			t.Errorf("%s: the successor has %+v, want %+v", tc.name, got, want)
		}
	}
}

// The disk has room again only for a successor, which has to store what its predecessor could not.
func TestOnlyAStoredCertificateIsConfirmed(t *testing.T) {
	d := &desk{s: must(newSigner().Next(time.Now()))}
	o := open(t, d, HomeID)
	token := NewToken(d.s.Pin())
	token.Authority = d.s.Fingerprint()
	o.Token = token.Text()
	var held takeover.Credential
	o.Hold = func(c takeover.Credential) { held = c }
	g := new(Guard)
	k := must(Join(t.Context(), g, o))
	must(0, os.RemoveAll(o.Dir))
	must(0, k.renewOnce(t.Context(), g.Credential()))
	if err := k.store(t.Context()); err == nil {
		t.Fatal("it was stored without a directory")
	}
	must(0, k.confirm(t.Context()))
	if d.confirmed.Load() != 0 {
		t.Fatal("it was confirmed, and is not stored")
	}

	must(0, os.Mkdir(o.Dir, 0o700))
	o.Inherited = new(held)
	successor := must(Join(t.Context(), new(Guard), o))
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	go func() {
		for d.confirmed.Load() == 0 && pause(ctx, time.Millisecond) {
		}
		cancel()
	}()
	successor.Run(ctx)
	stored := must(load(held.Path, o.Log))
	if d.confirmed.Load() != 1 || stored == nil || stored.Certificate != g.Credential().Certificate {
		t.Errorf("%d confirmations, and the file has %v", d.confirmed.Load(), stored)
	}
}
