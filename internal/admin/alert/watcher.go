package alert

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"log/slog"
	"slices"
	"sync/atomic"
	"time"

	"github.com/strakefs/strake/internal/admin"
)

const (
	// storeTime bounds each wait for a ledger's store. A disk that hangs must not hold up the alert about itself.
	storeTime = 2 * time.Second
	// stepPatience is how long a step waits for deliveries. Slower ones go on, and a later step enters their results.
	stepPatience = 2 * time.Second
)

// ErrDeposed is the error of a Store that another process has taken over.
var ErrDeposed = errors.New("alert: another replica leads")

// Store keeps the JSON of a ledger.
type Store interface {
	// Load returns nil if nothing was saved.
	Load() ([]byte, error)
	Save(ctx context.Context, ledger []byte) error
}

// Watcher runs one ledger. Only List may be called concurrently with other methods.
type Watcher struct {
	store Store
	log   *slog.Logger

	ledger Ledger
	// Until a Load has succeeded, alerts are sent and nothing is saved. loading gets the result of the one that runs, and is nil without one.
	loaded  bool
	loading chan stored
	saved   []byte     // what the store has; nil if that is not known
	saving  chan error // the result of a Save that has outlasted storeTime; nil without one

	senders  map[Destination]*sender
	patience time.Duration                          // stepPatience, but for tests
	listed   atomic.Pointer[map[Destination]Listed] // replaced whole
}

// stored is the result of a Load.
type stored struct {
	text []byte
	err  error
}

// NewWatcher makes a watcher, which loads its ledger at the first Step.
func NewWatcher(store Store, log *slog.Logger) *Watcher {
	return &Watcher{store: store, log: log, senders: map[Destination]*sender{}, patience: stepPatience}
}

// Step enters an observation, and begins the deliveries that are due. It blocks for a few seconds at most. Deliveries end with ctx.
func (w *Watcher) Step(ctx context.Context, o *Observation, all Destinations) {
	if !w.loaded {
		w.load()
	}
	w.setDestinations(all)
	w.ledger.Observe(w.withUntried(o), all.names())
	patience, cancel := context.WithTimeout(ctx, w.patience)
	defer cancel()
	// Each round gives every destination one message, and is saved. So a crash repeats one message at most.
	for more := true; w.save(ctx) && more; {
		more = false
		for _, s := range w.senders {
			if s.to.Heartbeat == "" || !w.ledger.isCutOff(all.names(), o.Now) {
				s.start(ctx, &w.ledger, o)
			}
		}
		for _, s := range w.senders {
			if s.finish(patience.Done(), &w.ledger, o.Now) {
				more = true
			}
		}
	}
	listed := map[Destination]Listed{}
	for d, s := range w.senders {
		listed[d] = s.listed(&w.ledger)
	}
	w.listed.Store(&listed)
}

// withUntried adds that the state of delivery is unknown while a first try runs, as it does at a new leader.
func (w *Watcher) withUntried(o *Observation) *Observation {
	for _, s := range w.senders {
		if s.running != nil && !s.hasResult {
			more := *o
			more.Unknown = append(slices.Clone(o.Unknown), admin.Unknown{Kind: admin.KindAlertUndelivered})
			return &more
		}
	}
	return o
}

func (w *Watcher) setDestinations(all Destinations) {
	for d, s := range w.senders {
		if !slices.Contains(all, d) {
			s.stop()
			delete(w.senders, d)
		}
	}
	for _, d := range all {
		if w.senders[d] == nil {
			w.senders[d] = &sender{to: d, log: w.log.With("destination", d.Name)}
		}
	}
}

// Stop gives up the deliveries that run. w may be nil.
func (w *Watcher) Stop() {
	if w != nil {
		w.setDestinations(nil)
	}
}

func (w *Watcher) load() {
	if w.loading == nil {
		result := make(chan stored, 1)
		w.loading = result
		go func() {
			text, err := w.store.Load()
			result <- stored{text, err}
		}()
	}
	var s stored
	select {
	case s = <-w.loading:
		w.loading = nil
	case <-time.After(storeTime):
		s.err = context.DeadlineExceeded
	}
	if s.err == nil {
		w.loaded = true
		w.saved = s.text
		s.err = w.adopt(s.text)
	}
	if s.err != nil {
		w.log.Warn("which alerts were sent is not known: some may be repeated", "err", s.err)
	}
}

func (w *Watcher) adopt(text []byte) error {
	if text == nil {
		w.saved = []byte("{}")
		return nil
	}
	var older Ledger
	if err := json.Unmarshal(text, &older); err != nil {
		return err
	}
	w.ledger.merge(&older)
	return nil
}

// save stores the ledger if it has changed, and reports whether its messages are still this process's to send.
func (w *Watcher) save(ctx context.Context) bool {
	text, err := json.Marshal(&w.ledger)
	if err != nil {
		panic(err) // texts, and times before the year 10000
	}
	if !w.loaded || (w.saving != nil && len(w.saving) == 0) {
		return ctx.Err() == nil
	}
	if w.saving == nil && bytes.Equal(text, w.saved) {
		return ctx.Err() == nil
	}
	// A message that was just delivered is saved as such also while the process stops.
	limited, cancel := context.WithTimeout(context.WithoutCancel(ctx), storeTime)
	defer cancel()
	done := make(chan error, 1)
	go func() { done <- w.store.Save(limited, text) }()
	select {
	case err = <-done:
		w.saving = nil
	case <-limited.Done():
		w.saving = done
		err = limited.Err()
	}
	w.saved = text
	if err != nil {
		w.saved = nil
		w.log.Debug("saving which alerts were sent", "err", err)
	}
	return !errors.Is(err, ErrDeposed) && ctx.Err() == nil
}

// List shows destinations with the state of their delivery. w may be nil.
func (w *Watcher) List(all Destinations) []Listed {
	var states map[Destination]Listed
	if w != nil && w.listed.Load() != nil {
		states = *w.listed.Load()
	}
	list := []Listed{}
	for _, d := range all {
		l, known := states[d]
		if !known {
			l = d.Listed()
		}
		list = append(list, l)
	}
	return list
}
