package process

import (
	"testing"
	"time"

	"github.com/strakefs/strake/internal/health"
)

func TestOnlyAStartWithoutAStopIsACrash(t *testing.T) {
	dirs, now := []string{t.TempDir(), t.TempDir()}, time.Now()
	start := func(after string, want int) {
		t.Helper()
		var l crashLog
		l.started(dirs, now)
		if len(l.list()) != want {
			t.Errorf("after %s: %q, want %d crashes", after, l.text(), want)
		}
	}
	start("nothing", 0)
	start("a crash", 1)
	start("another", 2)
	removeEach(dirs[1:], runningFile)
	start("a stop with one disk offline", 2)
	now = now.Add(2 * health.CrashMemory)
	start("a crash two days later", 1)
}
