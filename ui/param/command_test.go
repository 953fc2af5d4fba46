package param

import (
	"context"
	"log/slog"
	"testing"

	"github.com/strakefs/strake/fs/auth"
	"github.com/strakefs/strake/fs/stats"
	"github.com/strakefs/strake/fs/status"
	"github.com/strakefs/strake/internal/admin/audit"
	"github.com/strakefs/strake/internal/admin/command"
)

func TestANewCommandNeedsNoCodeInTheSocket(t *testing.T) {
	double := command.Spec[int, int]{Verb: "double", Audit: func(t audit.Trail, _, _ int) { t.Note("a number", "was doubled") }}
	registry := stats.NewRegistry()
	d := command.NewDispatcher(registry, nil)
	s, err := Listen(Options{
		Registry: registry, Role: "mds", Commands: d, Folders: []string{t.TempDir()}, Log: slog.New(slog.DiscardHandler),
	})
	if err != nil {
		t.Fatal(err)
	}
	defer s.Close(t.Context())
	p, err := Dial(t.Context(), s.Path())
	if err != nil {
		t.Fatal(err)
	}
	defer p.Close()
	if _, err := Do(p, double, 1); status.Of(err) != status.NotConnected || !p.MGS {
		t.Errorf("during the start: %v, MGS %v", err, p.MGS)
	}
	double.OfferLocally(d, func(_ context.Context, n int, _ string) (int, error) { return 2 * n, nil })
	d.SetReady()
	if n, err := Do(p, double, 21); n != 42 || err != nil || len(registry.Events(0)) != 1 {
		t.Errorf("%d, %v, with the events %q", n, err, registry.EventsText())
	}
	if _, err := p.Order(auth.Order{Verb: auth.VerbList}); status.Of(err) != status.WrongTarget {
		t.Errorf("without an authority: %v", err)
	}
	if _, err := Do(p, command.Spec[int, int]{Verb: "halve"}, 2); status.Of(err) != status.Protocol {
		t.Errorf("an unknown command: %v", err)
	}
}
