package client

import (
	"testing"
	"time"

	"github.com/strakefs/strake/fs/attr"
	"github.com/strakefs/strake/fs/wire"
)

func TestStatesOfASize(t *testing.T) {
	var s fileSize
	for _, step := range []struct {
		name   string
		do     func()
		losses uint32
		want   sizeState
	}{
		{"the kernel agrees with a shared size", func() { s.kernelAgrees(0) }, 0, sizeShared},
		{"learned", func() { s.learn(0) }, 0, sizeKnown},
		{"the kernel agrees", func() { s.kernelAgrees(0) }, 0, sizeTrusted},
		{"a truncate begins", func() { s.truncate(true) }, 0, sizeKnown},
		{"the kernel agrees during it", func() { s.kernelAgrees(0) }, 0, sizeKnown},
		{"it ends", func() { s.truncate(false) }, 0, sizeKnown},
		{"data is lost", func() { s.kernelAgrees(1) }, 1, sizeShared},
		{"learned again", func() { s.learn(1) }, 1, sizeKnown},
		{"the lock goes", s.lose, 1, sizeShared},
	} {
		step.do()
		if got := s.current(step.losses); got != step.want {
			t.Fatalf("%s: state %d, want %d", step.name, got, step.want)
		}
	}
}

func TestAWriterStepsDownOnlyWhenQuiet(t *testing.T) {
	wrote := time.Unix(1000, 0)
	w := writerRole{changedAt: attr.Time{Sec: wrote.Unix()}}
	if w.stepDown(true) != wire.WritersActive {
		t.Error("a mount steps down before it has the reply that makes it a writer")
	}
	w.become(7)
	if w.isQuiet(wrote.Add(quietTime/2)) || !w.isQuiet(wrote.Add(quietTime)) || !w.isQuiet(wrote.Add(-time.Hour)) {
		t.Error("a writer is quiet from quietTime after its last change on, also if the clock was set back")
	}
	w.changes++
	if w.isQuiet(wrote.Add(time.Hour)) {
		t.Error("a writer is quiet during a change")
	}
	if w.stepDown(true) != wire.WritersIdle || w.stepDown(false) != wire.WritersNone || w.state != writerIdle {
		t.Errorf("after stepping down: %+v", w)
	}
	w.leave()
	w.resumed()
	if w.counted() {
		t.Error("a late reply to RESUME makes a writer of a mount that has left")
	}
}

func TestACloseDuringARetirementCausesAnotherRound(t *testing.T) {
	var c closing
	if !c.lastClose(5) || c.lastClose(6) || c.state != closeAgain {
		t.Fatalf("after two closes: %+v", c)
	}
	c.beginRound()
	if handle := c.end(); handle != 5 || c.retiring() {
		t.Errorf("the report closes handle %d, and leaves %+v", handle, c)
	}
}

func TestTimesOfAnEarlierGenerationDoNotCount(t *testing.T) {
	var times fileTimes
	times.wrote(attr.Time{Sec: 20})
	times.wrote(attr.Time{Sec: 10})
	a := attr.Attr{Mtime: attr.Time{Sec: 5}, Ctime: attr.Time{Sec: 5}}
	times.complete(&a)
	if a.Mtime.Sec != 20 || a.Ctime.Sec != 20 {
		t.Errorf("after writes at 20 and 10: mtime %v, ctime %v", a.Mtime, a.Ctime)
	}
	set := attr.Attr{SetattrGen: 1, Mtime: attr.Time{Sec: 1}, Ctime: attr.Time{Sec: 30}}
	times.complete(&set)
	if set.Mtime.Sec != 1 {
		t.Errorf("a write hides the later utimes of another mount: mtime %v", set.Mtime)
	}
}
