package process

import (
	"encoding/json"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/strakefs/strake/fs/status"
	"github.com/strakefs/strake/internal/health"
)

// These files lie in data directories. Only health depends on them, so they are not flushed, and their errors are ignored.
const (
	// runningFile exists in each directory from a server's start until its orderly stop.
	runningFile = "running"
	// crashesFile, in the first directory, has the JSON of crashLog.times.
	crashesFile = "crashes"
)

const (
	crashesKept = 100
	// markTime bounds the wait for those files, since a disk may hang before its watchdog knows.
	markTime = time.Second
)

// crashLog counts the starts of a server that have not followed an orderly stop. The zero value has none.
type crashLog struct {
	// times are Unix milliseconds, oldest first. The list is replaced, never changed.
	times atomic.Pointer[[]int64]
}

// briefly runs fn, and waits for it for markTime at most.
func briefly(fn func()) {
	done := make(chan struct{})
	go func() {
		defer close(done)
		fn()
	}()
	select {
	case <-done:
	case <-time.After(markTime):
	}
}

// started takes the directories that are in use. One that was offline at the stop keeps its mark, so a crash is where all have one.
func (l *crashLog) started(dirs []string, now time.Time) {
	if len(dirs) == 0 {
		return
	}
	var times []int64
	if text, err := os.ReadFile(filepath.Join(dirs[0], crashesFile)); err == nil && json.Unmarshal(text, &times) != nil {
		times = nil
	}
	times = slices.DeleteFunc(times, func(ms int64) bool { return now.Sub(time.UnixMilli(ms)).Abs() > health.CrashMemory })
	crashed := true
	for _, dir := range dirs {
		mark := filepath.Join(dir, runningFile)
		if _, err := os.Lstat(mark); err != nil {
			crashed = false
			_ = os.WriteFile(mark, nil, 0o600)
		}
	}
	if crashed {
		times = append(times[max(len(times)-crashesKept+1, 0):], now.UnixMilli())
		text, _ := json.Marshal(times)
		_ = os.WriteFile(filepath.Join(dirs[0], crashesFile), text, 0o600)
	}
	l.times.Store(&times)
}

func removeEach(dirs []string, name string) {
	for _, dir := range dirs {
		_ = os.Remove(filepath.Join(dir, name))
	}
}

func (l *crashLog) list() []int64 {
	if times := l.times.Load(); times != nil {
		return *times
	}
	return nil
}

func (l *crashLog) text() string {
	var lines []string
	for _, ms := range l.list() {
		lines = append(lines, time.UnixMilli(ms).UTC().Format(time.RFC3339))
	}
	return strings.Join(lines, "\n")
}

// countCrashes begins the log of a server whose targets have started.
func (p *Process) countCrashes(soundDirs func() []string) {
	briefly(func() { p.crashes.started(soundDirs(), time.Now()) })
	help := "When this server was started after a crash or a power cut. Set it to clear to forget that."
	p.stats.Param("process.crashes", help, p.crashes.text, func(value string) error {
		if strings.TrimSpace(value) != "clear" {
			return status.Errorf(status.Invalid, "it can only be set to clear")
		}
		p.crashes.times.Store(nil)
		briefly(func() { removeEach(soundDirs(), crashesFile) })
		return nil
	})
}
