package alert

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"log/slog"
	"sync"
	"time"
)

const (
	// storeTime bounds each wait for a ledger's store. A disk that hangs must not hold up the alert about itself.
	storeTime = 2 * time.Second
	// The pause after a failed delivery doubles from firstPause to pauseMax.
	firstPause = 5 * time.Second
	pauseMax   = 5 * time.Minute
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

	mu     sync.Mutex
	queues map[string]queue // by destination; replaced whole; guarded by mu
}

// stored is the result of a Load.
type stored struct {
	text []byte
	err  error
}

// queue is the state of the delivery to one destination.
type queue struct {
	waiting int
	problem string
	pause   time.Duration
	retryAt time.Time
}

// NewWatcher makes a watcher, which loads its ledger at the first Step.
func NewWatcher(store Store, log *slog.Logger) *Watcher { return &Watcher{store: store, log: log} }

// Step enters an observation, and delivers what is due. It blocks for as long as that takes, or until ctx ends.
func (w *Watcher) Step(ctx context.Context, o *Observation, all Destinations) {
	if !w.loaded {
		w.load()
	}
	w.ledger.Observe(o, all.names())
	// Each round gives every destination one message, and is saved. So a crash repeats one message at most.
	for more := true; w.save(ctx) && more; {
		more = w.deliver(ctx, o.Now, all)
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
		w.loaded, w.saved = true, s.text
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
		w.saving, err = done, limited.Err()
	}
	w.saved = text
	if err != nil {
		w.saved = nil
		w.log.Debug("saving which alerts were sent", "err", err)
	}
	return !errors.Is(err, ErrDeposed) && ctx.Err() == nil
}

// deliver tries the oldest message of each destination that is due, and reports whether any has arrived.
func (w *Watcher) deliver(ctx context.Context, now time.Time, all Destinations) (arrived bool) {
	before := w.currentQueues()
	tried, errs := make([]*Message, len(all)), make([]error, len(all))
	var sending sync.WaitGroup
	for i, d := range all {
		if waiting := w.ledger.Waiting(d.Name); len(waiting) > 0 && !now.Before(before[d.Name].retryAt) {
			tried[i] = &waiting[0]
			sending.Go(func() { errs[i] = d.Send(ctx, tried[i]) })
		}
	}
	sending.Wait()
	queues := map[string]queue{}
	for i, d := range all {
		q := before[d.Name]
		if errs[i] != nil {
			q.problem = clip(errs[i].Error())
			q.pause = min(max(2*q.pause, firstPause), pauseMax)
			q.retryAt = now.Add(q.pause)
			w.log.Warn("an alert was not delivered: it is tried again", "destination", d.Name, "in", q.pause.String(), "err", q.problem)
		} else if tried[i] != nil {
			w.ledger.Delivered(d.Name, tried[i].ID)
			w.log.Info("alert sent", "destination", d.Name, "message", tried[i].Headline())
			q, arrived = queue{}, true
		}
		if q.waiting = len(w.ledger.Waiting(d.Name)); q.waiting > 0 {
			queues[d.Name] = q
		}
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	w.queues = queues
	return arrived
}

func (w *Watcher) currentQueues() map[string]queue {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.queues
}

// List shows destinations with the state of their delivery. w may be nil.
func (w *Watcher) List(all Destinations) []Listed {
	var queues map[string]queue
	if w != nil {
		queues = w.currentQueues()
	}
	list := []Listed{}
	for _, d := range all {
		l := d.Listed()
		l.Waiting, l.Problem = queues[d.Name].waiting, queues[d.Name].problem
		list = append(list, l)
	}
	return list
}
