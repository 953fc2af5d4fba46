package ost

import (
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/strakefs/strake/fs/rpc"
	"github.com/strakefs/strake/fs/status"
)

func TestSourcesAreBounded(t *testing.T) {
	s := newSources(Options{Transport: rpc.NewPipe()})
	defer s.closeAll()
	acquire := func(name string) *source {
		found, replaced, err := s.acquire(name, []string{"oss"})
		if err != nil {
			t.Fatal(err)
		}
		if replaced != nil {
			replaced.close()
		}
		return found
	}
	busy, oldest := acquire("busy"), acquire("oldest")
	s.release(oldest)
	for i := range sourcesMax {
		s.release(acquire(fmt.Sprint(i)))
	}
	if len(s.byName) != sourcesMax || s.byName["oldest"] != nil {
		t.Errorf("%d sources, want %d without the one that was idle longest", len(s.byName), sourcesMax)
	}
	s.closeIdle(time.Now().Add(time.Second))
	if len(s.byName) != 1 || busy.imp.State() == rpc.StateClosed {
		t.Errorf("%d sources are left, want the one in use", len(s.byName))
	}
	s.closeAll()
	if _, _, err := s.acquire("late", []string{"oss"}); !errors.Is(err, status.Stopping) {
		t.Errorf("a source after the end: %v", err)
	}
}
