package manage

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/strakefs/strake/fs/status"
	"github.com/strakefs/strake/internal/admin"
	"github.com/strakefs/strake/internal/alert"
	"github.com/strakefs/strake/internal/health"
	"github.com/strakefs/strake/internal/membership"
)

const (
	ledgerDocument = "alerts"
	watchEvery     = 5 * time.Second
)

func (m *Manager) origin() alert.Origin {
	return alert.Origin{FSName: m.o.FSName, Node: m.o.Node.Replicas().Self}
}

// Undelivered returns the destinations whose last delivery by the leader has failed, if that is this process.
func (m *Manager) Undelivered() []alert.Listed {
	all := m.shared.Load().List(m.mirror.current().Destinations)
	return slices.DeleteFunc(all, func(d alert.Listed) bool { return d.Problem == "" })
}

// watch sends the alerts that are this process's to send, until ctx ends.
func (m *Manager) watch(ctx context.Context) {
	own := alert.NewWatcher(m.o.OwnLedger, m.o.Log)
	var election uint64 // the one after which the shared ledger was loaded
	tick := time.NewTicker(watchEvery)
	defer tick.Stop()
	for {
		select {
		case <-tick.C:
		case <-ctx.Done():
			return
		}
		group, leads := m.o.Node.Replicas(), m.o.Node.HasMDT()
		if !leads {
			m.shared.Store(nil)
		} else if m.shared.Load() == nil || group.ElectionCount != election {
			m.mirror.refresh(ctx)
			m.shared.Store(alert.NewWatcher(sharedLedger{m.o.Documents}, m.o.Log))
			election = group.ElectionCount
		}
		known := m.mirror.last.Load()
		if known == nil || group.Removed { // A step without the destinations would forget what they were told.
			continue
		}
		var report health.Report
		served := leads || (group.Serving && !group.Alone())
		if len(known.Destinations) > 0 && (leads || !served) {
			report = m.o.Health(ctx)
		}
		if leads {
			m.shared.Load().Step(ctx, observationOf(m.origin(), &report), known.Destinations)
		}
		o := &alert.Observation{Origin: m.origin(), Now: time.Now(), Partial: !served}
		if !served && speaksFor(&group) {
			o.Findings = []admin.Finding{report.NotServed(&group)}
		}
		own.Step(ctx, o, known.Destinations)
	}
}

// observationOf is the leader's. While it cannot read the state of the file system, all else that it finds is outdated.
func observationOf(origin alert.Origin, r *health.Report) *alert.Observation {
	o := &alert.Observation{Origin: origin, Now: time.Now(), Findings: r.Health.Findings}
	o.Partial = r.Redundancy == nil || !r.Redundancy.Status.Counted
	isBlind := func(f admin.Finding) bool { return f.Kind == admin.KindMGSUnreachable }
	if i := slices.IndexFunc(o.Findings, isBlind); i >= 0 {
		o.Findings = o.Findings[i : i+1]
	}
	return o
}

// speaksFor reports whether a replica is the one that sends the alert for all that hear each other without a leader.
func speaksFor(group *membership.Status) bool {
	var up []string
	for _, r := range group.Replicas {
		if r.Role != membership.Down {
			up = append(up, r.Node)
		}
	}
	return len(up) == 0 || group.Outdated || slices.Min(up) == group.Self
}

// sharedLedger implements alert.Store by a document.
type sharedLedger struct{ documents Documents }

// Load implements alert.Store.
func (l sharedLedger) Load() ([]byte, error) { return l.documents.Read(ledgerDocument) }

// Save implements alert.Store.
func (l sharedLedger) Save(ctx context.Context, ledger []byte) error {
	err := l.documents.Write(ctx, ledgerDocument, ledger)
	if kind := status.Of(err); kind == status.WrongTarget || kind == status.Again {
		return fmt.Errorf("%w: %w", alert.ErrDeposed, err)
	}
	return err
}
