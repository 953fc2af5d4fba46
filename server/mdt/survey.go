package mdt

import (
	"fmt"
	"sync/atomic"

	"github.com/strakefs/strake/fs/attr"
	"github.com/strakefs/strake/server/internal/mdd"
)

// registerSurvey registers the parameter that runs an mdd.Survey. Setting it blocks until the survey is over.
func (h *Handler) registerSurvey(path string) {
	var last atomic.Value
	last.Store("0 0")
	h.registry.Param(path, "THREADS,FILES,UID, for benchmarks: creates and unlinks files inside the MDT. Reads as the nanoseconds that each phase took.",
		func() string { return last.Load().(string) }, func(text string) error {
			var s mdd.Survey
			if _, err := fmt.Sscanf(text, "%d,%d,%d\n", &s.Threads, &s.Files, &s.Owner); err != nil {
				return fmt.Errorf("mdt: %q is not THREADS,FILES,UID: %w", text, err)
			}
			result, err := h.survey(s)
			if err == nil {
				last.Store(result)
			}
			return err
		})
}

// survey runs s with a new sequence, and returns the parameter's value.
func (h *Handler) survey(s mdd.Survey) (string, error) {
	if err := s.Check(); err != nil {
		return "", err
	}
	seq, err := h.takeOwnSequence(h.ns.NewTxn())
	if err != nil {
		return "", err
	}
	create, unlink, err := s.Run(h.life, h.ns, seq, attr.TimeOf(h.o.Clock()))
	return fmt.Sprintf("%d %d", create, unlink), err
}
