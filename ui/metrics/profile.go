package metrics

import (
	"bytes"
	"encoding/base64"
	"fmt"
	"runtime"
	"runtime/pprof"
	"sync"

	"github.com/strakefs/strake/fs/stats"
)

// RegisterProfile enters process.profile, by which a benchmark learns where time and allocations go. Counting every allocation makes a process slow,
// so this is for those with fault injection.
func RegisterProfile(r *stats.Registry) {
	r.Command("process.profile", "cpu or allocs begins a profile, stop ends it. allocs and stop answer with the profile so far: pprof's format in base64.",
		new(profiler).set)
}

type profiler struct {
	mu      sync.Mutex
	running string       // "cpu", "allocs" or empty; guarded by mu
	out     bytes.Buffer // guarded by mu
	rate    int          // the runtime's before allocs; guarded by mu
}

func (p *profiler) set(text string) (answer string, err error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	switch {
	case text == "cpu" && p.running == "":
		if err = pprof.StartCPUProfile(&p.out); err == nil {
			p.running = text
		}
		return "", err
	case text == "allocs" && p.running == "":
		p.running, p.rate, runtime.MemProfileRate = text, runtime.MemProfileRate, 1
		err = p.allocationsLocked()
	case text == "stop" && p.running == "cpu":
		pprof.StopCPUProfile()
		p.running = ""
	case text == "stop" && p.running == "allocs":
		err = p.allocationsLocked()
		p.running, runtime.MemProfileRate = "", p.rate
	default:
		return "", fmt.Errorf("%q is not cpu or allocs to begin a profile, or stop to end one", text)
	}
	defer p.out.Reset()
	return base64.StdEncoding.EncodeToString(p.out.Bytes()), err
}

func (p *profiler) allocationsLocked() error {
	runtime.GC() // The profile holds only what was allocated before the last collection.
	return pprof.Lookup("allocs").WriteTo(&p.out, 0)
}
