package wakeup

import (
	"cmp"
	"encoding/binary"
	"fmt"
	"io"
	"log/slog"
	"os"
	"runtime"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/strakefs/strake/fs/stats"
	"github.com/strakefs/strake/internal/base/cadence"
)

// Device is the kernel's file for the latency that a process can bear.
const Device = "/dev/cpu_dma_latency"

// Options of a Keeper.
type Options struct {
	// On says whether to begin with holding allowed; the parameter wakeup_latency changes it.
	On bool
	// SpinOnly limits On to spinning: nothing is held until the parameter is set to on.
	SpinOnly bool
	// Count returns how many requests have come since the start. It is called five times a second and must not wait.
	Count func() int64
	// Hold begins to hold, until what it returns is closed; nil is Device.
	Hold func() (io.Closer, error)
	// Spinners are allowed and forbidden together with holding, also where that is not possible; it may be nil.
	Spinners *Spinners
	Log      *slog.Logger
	// Stats gets wakeup_latency, and wakeup_latency_held: 1 while it is held.
	Stats *stats.Registry
}

// Keeper holds the latency of this machine at nothing while requests come. Its goroutines end with Close.
type Keeper struct {
	o       Options
	on      atomic.Bool
	held    atomic.Bool
	kick    chan struct{} // on has changed
	closed  chan struct{}
	running sync.WaitGroup

	hold io.Closer // of the goroutine; nil while nothing is held
}

// Start begins to look. Close the Keeper.
func Start(o Options) *Keeper {
	if o.Hold == nil {
		o.Hold = hold
	}
	k := &Keeper{o: o, kick: make(chan struct{}, 1), closed: make(chan struct{})}
	k.allow(o.On)
	k.on.Store(o.On && !o.SpinOnly)
	if o.Spinners != nil {
		k.running.Go(k.refit)
	}
	o.Stats.Param("wakeup_latency", "on: idle processors of this machine stay awake while many requests come; off: never.", k.text, k.set)
	o.Stats.Func("wakeup_latency_held", "1 while this process keeps idle processors awake.", func() int64 {
		if k.held.Load() {
			return 1
		}
		return 0
	})
	k.running.Go(k.run)
	return k
}

// Close lets go and returns when the goroutines have ended.
func (k *Keeper) Close() {
	close(k.closed)
	k.running.Wait()
}

// refit follows the cgroup's CPU quota, which can change while the process runs.
func (k *Keeper) refit() {
	for every := time.Tick(10 * time.Second); ; k.o.Spinners.fit(os.DirFS("/"), runtime.NumCPU()) {
		select {
		case <-k.closed:
			return
		case <-every:
		}
	}
}

func (k *Keeper) allow(on bool) {
	k.on.Store(on)
	if s := k.o.Spinners; s != nil {
		s.on.Store(on)
	}
}

func (k *Keeper) text() string {
	if k.on.Load() || k.o.Spinners.On() {
		return "on"
	}
	return "off"
}

func (k *Keeper) set(text string) error {
	switch strings.TrimSpace(text) {
	case "on", "1":
		k.allow(true)
	case "off", "0":
		k.allow(false)
	default:
		return fmt.Errorf("wakeup: wakeup_latency is on or off, not %q", text)
	}
	select {
	case k.kick <- struct{}{}:
	default:
	}
	return nil
}

// run looks at the count while that is allowed, and sleeps otherwise.
func (k *Keeper) run() {
	defer k.letGo()
	for {
		if k.on.Load() {
			k.watch()
		}
		k.letGo()
		select {
		case <-k.closed:
			return
		case <-k.kick:
		}
	}
}

// watch returns when holding is not allowed any more, or is not possible, or with Close.
func (k *Keeper) watch() {
	var r rate
	r.begin(time.Now(), k.o.Count())
	s := cmp.Or(k.o.Spinners, new(Spinners))
	due := cadence.Pause(tick)
	for {
		s.holding.Store(r.hold)
		select {
		case <-k.closed:
			return
		case <-k.kick:
			if !k.on.Load() {
				return
			}
			continue
		case <-s.burst:
			if k.o.Count()-r.count < burstLength/2 { // too few to tell a rate by
				continue
			}
		case <-due:
		}
		due = cadence.Pause(tick)
		if !r.step(time.Now(), k.o.Count()) {
			k.letGo()
		} else if err := k.take(); err != nil {
			k.on.Store(false)
			k.o.Log.Debug("idle processors sleep as they like", "err", err)
			return
		}
	}
}

func (k *Keeper) take() (err error) {
	if k.hold == nil {
		if k.hold, err = k.o.Hold(); err == nil {
			k.held.Store(true)
		}
	}
	return err
}

func (k *Keeper) letGo() {
	if k.hold == nil {
		return
	}
	if err := k.hold.Close(); err != nil {
		k.o.Log.Warn("wake-up latency", "err", err)
	}
	k.hold = nil
	k.held.Store(false)
}

// hold asks the kernel for a latency of 0 microseconds: a signed number of 32 bits in the machine's order.
func hold() (io.Closer, error) {
	f, err := os.OpenFile(Device, os.O_WRONLY, 0)
	if err != nil {
		return nil, fmt.Errorf("wakeup: %w", err)
	}
	var zero [4]byte
	binary.NativeEndian.PutUint32(zero[:], 0)
	if _, err := f.Write(zero[:]); err != nil {
		_ = f.Close()
		return nil, fmt.Errorf("wakeup: %w", err)
	}
	return f, nil
}
