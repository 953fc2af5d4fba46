package manage

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/strakefs/strake/fs/status"
	"github.com/strakefs/strake/internal/admin"
	"github.com/strakefs/strake/internal/admin/alert"
	"github.com/strakefs/strake/internal/base/cadence"
	"github.com/strakefs/strake/internal/health"
	"github.com/strakefs/strake/internal/membership"
)

const (
	ledgerDocument = "alerts"
	watchEvery     = 5 * time.Second
	// firstWatch is early, so that an MDS which keeps crashing can say so.
	firstWatch = time.Second
)

func (m *Manager) origin() alert.Origin {
	return alert.Origin{FSName: m.o.FSName, Node: m.o.Node.Replicas().Self}
}

// Undelivered returns the destinations whose last delivery by the leader has failed, or that have refused a message, if this process leads.
func (m *Manager) Undelivered() []alert.Listed {
	all := m.shared.Load().List(m.mirror.current().destinations())
	return slices.DeleteFunc(all, func(d alert.Listed) bool { return d.Problem == "" && health.RecentRefusal(&d, time.Now()) == nil })
}

// Silences returns those that are in force.
func (m *Manager) Silences() alert.Silences { return m.mirror.current().Silences.Current(time.Now()) }

// watch sends the alerts that are this process's to send, until ctx ends.
func (m *Manager) watch(ctx context.Context) {
	own := alert.NewWatcher(m.o.OwnLedger, m.o.Log)
	var election uint64 // the one after which the shared ledger was loaded
	for tick := time.After(firstWatch); ; tick = cadence.Next(watchEvery) {
		select {
		case <-tick:
		case <-ctx.Done():
			return
		}
		group, leads := m.o.Node.Replicas(), m.o.Node.HasMDT()
		if !leads {
			m.shared.Swap(nil).Stop()
		} else if m.shared.Load() == nil || group.ElectionCount != election {
			m.mirror.refresh(ctx)
			m.shared.Swap(alert.NewWatcher(sharedLedger{m.o.Documents}, m.o.Log)).Stop()
			election = group.ElectionCount
		}
		known := m.mirror.last.Load()
		if known == nil || group.Removed { // A step without the destinations would forget what they were told.
			continue
		}
		var report health.Report
		served := leads || (group.Serving && !group.Alone())
		if len(known.destinations()) > 0 && (leads || !served) {
			report = m.o.Health(ctx)
		}
		if leads {
			o := report.Observation(m.origin(), time.Now())
			o.Silences = known.Silences
			m.shared.Load().Step(ctx, o, known.destinations())
		}
		o := &alert.Observation{Origin: m.origin(), Now: time.Now(), Partial: !served, Silences: known.Silences}
		if !served && speaksFor(&group) {
			o.Findings = []admin.Finding{report.NotServed(&group)}
		}
		own.Step(ctx, o, known.destinations())
	}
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
