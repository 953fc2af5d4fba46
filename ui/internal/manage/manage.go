package manage

import (
	"context"
	"fmt"
	"log/slog"
	"sync/atomic"
	"time"

	"golang.org/x/sync/semaphore"

	"github.com/strakefs/strake/fs/stats"
	"github.com/strakefs/strake/fs/status"
	"github.com/strakefs/strake/internal/account"
	"github.com/strakefs/strake/internal/admin"
	"github.com/strakefs/strake/internal/admin/alert"
	"github.com/strakefs/strake/internal/admin/audit"
	"github.com/strakefs/strake/internal/admin/command"
	"github.com/strakefs/strake/internal/health"
	"github.com/strakefs/strake/internal/maintenance"
	"github.com/strakefs/strake/internal/membership"
)

// Command carries a Request to [Manager.Do]. It has no Audit: the leader records a change when it stores it.
var Command = command.Spec[Request, Reply]{
	Verb:       "manage",
	ViewersMay: func(q Request) bool { return q.Verb == List },
	By:         func(q *Request) *string { return &q.By },
	Preview:    func(q *Request) *bool { return &q.Preview },
}

// Verb is what a Request asks.
type Verb string

// The verbs.
const (
	// List asks for the accounts and the alert destinations.
	List Verb = "list"
	// AddAccount, RemoveAccount and SetSecrets are about Request.Account.
	AddAccount    Verb = "account-add"
	RemoveAccount Verb = "account-remove"
	SetSecrets    Verb = "account-secrets"
	// AddDestination, RemoveDestination and TestDestination are about Request.Destination. A test is sent by the process that is asked.
	AddDestination    Verb = "alert-add"
	RemoveDestination Verb = "alert-remove"
	TestDestination   Verb = "alert-test"
	// addExtended is AddDestination under a word that release 0.3.0 refuses, since it would drop the extensions.
	addExtended Verb = "alert-add-extended"
	// AddSilence and RemoveSilence are about Request.Silence. The leader sets its end by Request.For.
	AddSilence    Verb = "alert-silence"
	RemoveSilence Verb = "alert-unsilence"
	// Maintain carries out Request.Maintenance.
	Maintain Verb = "maintenance"
)

// Request is one question or change.
type Request struct {
	Verb        Verb              `json:"verb"`
	Account     account.Account   `json:"account,omitzero"`
	Destination alert.Destination `json:"destination,omitzero"`
	Maintenance maintenance.Order `json:"maintenance,omitzero"`
	Silence     alert.Silence     `json:"silence,omitzero"`
	For         time.Duration     `json:"for,omitempty"`
	// Preview checks a change of the settings, and does not make it.
	Preview bool `json:"preview,omitempty"`
	// By names who asks. The process that receives the request fills this in.
	By string `json:"by,omitempty"`
}

// Adding returns the request that adds a destination.
func Adding(d alert.Destination) Request {
	d.Grouped = d.Webhook != ""
	if d.IsExtended() {
		return Request{Verb: addExtended, Destination: d}
	}
	return Request{Verb: AddDestination, Destination: d}
}

// Reply has the settings after any request but Maintain, and Verdict after that.
type Reply struct {
	Accounts     []account.Listed    `json:"accounts"`
	Destinations []alert.Listed      `json:"destinations"`
	Verdict      maintenance.Verdict `json:"verdict,omitzero"`
	Silences     alert.Silences      `json:"silences,omitempty"`
	// Silenced counts the present findings that the silence of an AddSilence selects.
	Silenced int `json:"silenced,omitempty"`
	// Node is the replica that has sent a test.
	Node string `json:"node,omitempty"`
}

// Node is the server of this process. Package server describes the methods.
type Node interface {
	command.Leader
	HasMDT() bool
	Replicas() membership.Status
	Maintain(ctx context.Context, q maintenance.Order) (maintenance.Verdict, error)
}

// Documents are those of the MGS. Package server describes the methods.
type Documents interface {
	Read(name string) ([]byte, error)
	Write(ctx context.Context, name string, text []byte) error
}

// Options of a Manager. All are required.
type Options struct {
	FSName    string
	Node      Node
	Documents Documents
	// Health checks the file system now.
	Health func(ctx context.Context) health.Report
	// OwnLedger keeps what this replica has announced while the MDT was not served.
	OwnLedger alert.Store
	Registry  *stats.Registry
	Log       *slog.Logger
}

// Manager is safe for concurrent use.
type Manager struct {
	o        Options
	changing *semaphore.Weighted // of weight 1
	mirror   mirror
	// shared runs the shared ledger, and is nil unless this process serves the MDT.
	shared atomic.Pointer[alert.Watcher]
	tasks  *admin.Tasks
}

// What followers ask of the leader.
const (
	verbSettings command.Verb[struct{}, *settings] = "manage.settings"
	verbRequest  command.Verb[Request, Reply]      = "manage.request"
)

// Start starts a manager. Close must follow.
func Start(o Options) *Manager {
	m := &Manager{o: o, changing: semaphore.NewWeighted(1), tasks: admin.NewTasks()}
	m.mirror = mirror{node: o.Node, documents: o.Documents, wanted: make(chan chan bool)}
	verbSettings.Handle(o.Node, func(context.Context, struct{}) (*settings, error) { return readSettings(o.Documents) })
	verbRequest.Handle(o.Node, m.serve)
	m.tasks.Go(m.mirror.run)
	m.tasks.Go(m.watch)
	return m
}

// closeTime bounds Close, since a read of a disk that hangs cannot be ended.
const closeTime = 3 * time.Second

// Close stops the alerts and the mirror.
func (m *Manager) Close() { m.tasks.Stop(closeTime) }

// Accounts returns the accounts from memory. With fresh it first asks the leader, for two seconds at most, and confirmed says that it has replied.
func (m *Manager) Accounts(ctx context.Context, fresh bool) (_ account.Book, confirmed bool) {
	confirmed = fresh && m.mirror.refresh(ctx)
	return m.mirror.current().Accounts, confirmed
}

// Do carries out a request. What it changes is on disk when it returns.
func (m *Manager) Do(ctx context.Context, q Request) (r Reply, err error) {
	switch q.Verb {
	case Maintain:
		q.Maintenance.By = q.By
		r.Verdict, err = m.o.Node.Maintain(ctx, q.Maintenance)
	case TestDestination:
		r.Node = m.origin().Node
		err = m.sendTest(ctx, &q)
	default:
		r, err = verbRequest.Call(ctx, m.o.Node, q)
	}
	if q.Verb == AddSilence && err == nil {
		for _, f := range m.o.Health(ctx).Health.Findings {
			if q.Silence.Selects(&f) {
				r.Silenced++
			}
		}
	}
	return r, err
}

// testTime bounds a test, for which a command waits a minute.
const testTime = 45 * time.Second

func (m *Manager) sendTest(ctx context.Context, q *Request) error {
	m.mirror.refresh(ctx)
	d, err := m.mirror.current().destinations().Find(q.Destination.Name)
	if err != nil || q.Preview {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, testTime)
	defer cancel()
	err = d.Send(ctx, m.origin().TestMessage(q.By, time.Now()))
	if err != nil && ctx.Err() != nil {
		return status.Errorf(status.TimedOut, "%s has not confirmed the test from %s within %v", d.Name, m.origin().Node, testTime)
	}
	if err != nil {
		return status.Errorf(status.Refused, "%s has not got the test from %s: %v", d.Name, m.origin().Node, err)
	}
	return nil
}

// serve runs on the leader.
func (m *Manager) serve(ctx context.Context, q Request) (Reply, error) {
	if err := m.changing.Acquire(ctx, 1); err != nil {
		return Reply{}, err
	}
	defer m.changing.Release(1)
	s, err := readSettings(m.o.Documents)
	if err != nil {
		return Reply{}, err
	}
	if q.Verb != List {
		subject, title, err := s.change(&q)
		if err != nil {
			return Reply{}, err
		}
		if !q.Preview {
			if err := writeSettings(ctx, m.o.Documents, s); err != nil {
				return Reply{}, err
			}
			audit.Trail{Registry: m.o.Registry, By: q.By}.Note(subject, title)
			m.mirror.refresh(ctx)
		}
	}
	return Reply{
		Accounts:     s.Accounts.List(),
		Destinations: m.shared.Load().List(s.destinations()),
		Silences:     s.Silences.Current(time.Now()),
	}, nil
}

// change applies a request, and describes it for the audit.
func (s *settings) change(q *Request) (subject, title string, err error) {
	a, d := q.Account, q.Destination
	subject = "account " + a.Name
	switch q.Verb {
	case AddAccount:
		s.Accounts, err = s.Accounts.Add(a)
		return subject, fmt.Sprintf("was added with role %s", a.Role), err
	case RemoveAccount:
		s.Accounts, err = s.Accounts.Remove(a.Name)
		return subject, "was removed", err
	case SetSecrets:
		s.Accounts, err = s.Accounts.SetSecrets(a)
		if a.PasswordHash == "" {
			return subject, "has got a new token", err
		}
		return subject, "has got a new password", err
	case AddDestination, addExtended:
		if q.Verb == addExtended && !d.IsExtended() {
			return "", "", status.Errorf(status.Invalid, "the MDS of this host is too old for such a destination: restart it with this build")
		}
		all, err := s.destinations().Add(d)
		s.setDestinations(all)
		return "alert destination " + d.Name, "was added: " + d.Listed().To, err
	case RemoveDestination:
		all, err := s.destinations().Remove(d.Name)
		s.setDestinations(all)
		return "alert destination " + d.Name, "was removed", err
	case AddSilence:
		now := time.Now().UTC()
		added := alert.Silence{Kind: q.Silence.Kind, Subject: q.Silence.Subject, Until: now.Add(q.For), By: q.By}
		s.Silences, err = s.Silences.Add(added, now)
		return "alert " + added.String(), "was silenced until " + added.Until.Format(time.RFC3339), err
	case RemoveSilence:
		s.Silences, err = s.Silences.Remove(q.Silence, time.Now())
		return "alert " + q.Silence.String(), "is no longer silenced", err
	}
	return "", "", status.Errorf(status.Invalid, "unknown request %.40q: take this command and the server from one build", q.Verb)
}
