package bench

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"runtime"
	"sync"
	"sync/atomic"
	"time"

	"github.com/spf13/pflag"

	"github.com/strakefs/strake/internal/base/units"
	"github.com/strakefs/strake/ui/param"
)

// pairing gives paired rounds to the comparisons that need them most, within a time limit.
// A spell is some rounds of one workload, with what has to be done before and after them.
type pairing struct {
	minutes float64
	slice   time.Duration
	same    bool // ours runs in both arms

	servers  []*process // whose CPU time is counted
	deadline time.Time
	now      doing
}

func (p *pairing) flags(f *pflag.FlagSet, minutes float64) {
	f.Float64Var(&p.minutes, "minutes", minutes, "time for all rounds; they end earlier once the limits are narrow")
	f.Var(units.NewDurationFlag(&p.slice, time.Millisecond), "slice", "how long an arm runs at a time; a multiple of it where many operations are under way")
	f.BoolVar(&p.same, "same", false, "check the method: both arms are alike, so every ratio should be 1")
}

func (p *pairing) length() time.Duration { return time.Duration(p.minutes * float64(time.Minute)) }

func (p *pairing) late() bool { return time.Now().After(p.deadline) }

// spell adds rounds to some comparisons each time it is run.
type spell struct {
	run   func() error
	feeds []*comparison
}

func spellOf(run func() error, feeds ...*comparison) spell { return spell{run, feeds} }

// settle runs each spell once, and then always the one with the ratio that is known worst, until all are known well enough or the time is over.
func (p *pairing) settle(ctx context.Context, spells ...spell) error {
	for turn := 0; ctx.Err() == nil; turn++ {
		next := turn
		if turn >= len(spells) {
			if next = neediest(spells); next < 0 || p.late() {
				break
			}
		}
		if err := p.runSpell(spells[next]); err != nil {
			return err
		}
	}
	return ctx.Err()
}

// runSpell runs s once, and brings the figures of its comparisons up to date.
func (p *pairing) runSpell(s spell) error {
	p.now.begin("%s: %d rounds", s.feeds[0].Name, len(s.feeds[0].Rounds))
	if err := s.run(); err != nil {
		return fmt.Errorf("%s: %w", s.feeds[0].Name, err)
	}
	for _, c := range s.feeds {
		c.judge()
	}
	return nil
}

// confirm goes on measuring each ratio whose interval lies below its bar, whatever the deadline, until the interval reaches the bar or the ratio
// has twice its rounds and leastRounds. So a real loss fails also in a short run, and one of many intervals that is low by chance seldom does.
// With --minutes=0 it measures nothing.
func (p *pairing) confirm(ctx context.Context, spells ...spell) error {
	if p.minutes == 0 {
		return nil
	}
	// A spell feeds several ratios, so the rounds for one can take another below its bar.
	confirmed := map[*comparison]bool{}
	for {
		s, c := firstLow(spells, confirmed)
		if c == nil || ctx.Err() != nil {
			break
		}
		confirmed[c] = true
		wanted := max(2*len(c.Rounds), leastRounds)
		// A spell may add no round, so the spells are bounded too.
		for n := 0; n < wanted && len(c.Rounds) < wanted && c.belowBar() && ctx.Err() == nil; n++ {
			if err := p.runSpell(s); err != nil {
				return err
			}
		}
	}
	for c := range confirmed {
		if c.belowBar() { // It fails also if its spells have given too few rounds.
			c.Holds = false
		}
	}
	return ctx.Err()
}

// firstLow returns a comparison that lies below its bar and is not among those to skip, with its spell. Without one the comparison is nil.
func firstLow(spells []spell, skip map[*comparison]bool) (spell, *comparison) {
	for _, s := range spells {
		for _, c := range s.feeds {
			if c.belowBar() && !skip[c] {
				return s, c
			}
		}
	}
	return spell{}, nil
}

// decide is settle, and then confirm.
func (p *pairing) decide(ctx context.Context, spells ...spell) error {
	if err := p.settle(ctx, spells...); err != nil {
		return err
	}
	return p.confirm(ctx, spells...)
}

// neediest is the index of the spell with the greatest need, -1 if none needs more rounds.
func neediest(spells []spell) int {
	index, most := -1, 1.0
	for i, s := range spells {
		for _, c := range s.feeds {
			if need := c.need(); need > most {
				index, most = i, need
			}
		}
	}
	return index
}

// round adds one round to c, unless a slice fails.
func (p *pairing) round(c *comparison, slice func(arm int) (piece, error)) error {
	return c.take(upTo(1), slice)
}

// A spell lasts spellTime, or less at the deadline, but spellRounds at least.
const (
	spellTime   = time.Second
	spellRounds = 3
)

// rounds adds the rounds of one spell to c.
func (p *pairing) rounds(c *comparison, slice func(arm int) (piece, error)) error {
	began := time.Now()
	return c.take(func(done int) bool {
		hasTime := time.Since(began) < spellTime && !p.late()
		return done < spellRounds || hasTime
	}, slice)
}

// longer runs four spells in a row, or fewer at the deadline: for work that takes long to prepare.
func (p *pairing) longer(run func() error) error {
	err := run()
	for n := 1; n < 4 && err == nil && !p.late(); n++ {
		err = run()
	}
	return err
}

// costed makes a slice of work that times itself.
func (p *pairing) costed(work func(arm int) (Rate, error)) func(arm int) (piece, error) {
	return func(arm int) (piece, error) {
		before, early := cpuOf(p.servers)
		rate, err := work(arm)
		after, late := cpuOf(p.servers)
		return piece{rate.Count, rate.Elapsed, after - before}, errors.Join(err, early, late)
	}
}

// lever is a parameter of a process that chooses the arm.
type lever struct {
	of      *process
	pattern string
	values  [2]string // by arm
}

// controlOf is the lever of a stats.Control.
func controlOf(of *process, pattern string) lever { return lever{of, pattern, [2]string{"off", "on"}} }

// hold lets use choose arms, and leaves ours.
func (l lever) hold(ctx context.Context, use func(to func(arm int) error) error) error {
	return l.of.ask(ctx, func(socket *param.Process) error {
		return errors.Join(use(func(arm int) error { return setParam(socket, l.pattern, l.values[arm]) }), l.set(ctx, armOurs))
	})
}

func (l lever) set(ctx context.Context, arm int) error {
	return setOnAll(ctx, []*process{l.of}, l.pattern, l.values[arm])
}

// each calls do in the control's arm, and then in ours.
func (l lever) each(ctx context.Context, do func(arm int) error) error {
	for _, arm := range [...]int{armControl, armOurs} {
		if err := l.set(ctx, arm); err != nil {
			return err
		}
		if err := do(arm); err != nil {
			return err
		}
	}
	return nil
}

// gang is workers that repeat an operation.
type gang struct {
	workers int
	// threads says that they make system calls: each has a thread, which ends with it.
	threads bool
	// stretch makes slices so many times longer, where an operation or a switch takes milliseconds.
	stretch int
	// step is a worker's operation number n of this spell. errNoTurns says that nothing is left, and ends the spell.
	step func(worker, n int) error
}

// switched runs one spell of a gang while a lever goes to and fro.
func (p *pairing) switched(ctx context.Context, c *comparison, l lever, g gang) error {
	return l.hold(ctx, func(to func(int) error) error { return p.during(ctx, c, to, g) })
}

// during runs one spell of a gang, which does not pause unless it is one worker. Every slice begins with a call of to, also where the arm stays.
func (p *pairing) during(ctx context.Context, c *comparison, to func(arm int) error, g gang) error {
	if choose := to; p.same {
		to = func(int) error { return choose(armOurs) }
	}
	if g.workers == 1 {
		ended := make(chan error)
		go func() {
			runtime.LockOSThread()
			ended <- p.alone(ctx, c, to, g)
		}()
		return <-ended
	}
	if g.threads { // Else a thread that returns from the kernel waits for Go's scheduler.
		defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(g.workers + 2))
	}
	var done atomic.Int64
	var all sync.WaitGroup
	working, end := context.WithCancel(ctx)
	errs := make([]error, g.workers+1)
	for i := range g.workers {
		all.Go(func() {
			defer end()
			if g.threads {
				runtime.LockOSThread()
			}
			for n := 0; working.Err() == nil; n++ {
				if errs[i] = g.step(i, n); errs[i] != nil {
					return
				}
				done.Add(1)
			}
		})
	}
	t := turns{to: to, look: meter(done.Load, p.servers)}
	errs[g.workers] = p.rounds(c, func(arm int) (piece, error) {
		return t.piece(ctx, arm, p.slice*time.Duration(max(g.stretch, 1+g.workers/8)), working.Done())
	})
	end()
	all.Wait()
	for _, err := range errs {
		if err != nil && !errors.Is(err, errNoTurns) {
			return err
		}
	}
	return ctx.Err()
}

// alone is during for one worker. It switches by itself, so that a slice is whole operations of one arm. The first one after a switch does not count: it
// wakes those who have gone to sleep.
func (p *pairing) alone(ctx context.Context, c *comparison, to func(arm int) error, g gang) error {
	n := -1
	step := func() error { n++; return g.step(0, n) }
	slice := p.costed(func(int) (r Rate, err error) {
		for began := time.Now(); err == nil && r.Elapsed < p.slice; r.Count++ {
			err = step()
			r.Elapsed = time.Since(began)
		}
		return r, err
	})
	err := p.rounds(c, func(arm int) (piece, error) {
		if err := cmp.Or(ctx.Err(), to(arm), step()); err != nil {
			return piece{}, err
		}
		return slice(arm)
	})
	if errors.Is(err, errNoTurns) {
		return nil
	}
	return err
}

// repeat lets the gang work for a time, outside of any round, and counts its steps: one of each worker at least.
func (g gang) repeat(ctx context.Context, length time.Duration) (float64, error) {
	var done atomic.Int64
	began := time.Now()
	err := fanOut(ctx, g.workers, g.workers, func(ctx context.Context, i int) (err error) {
		for n := 0; err == nil && ctx.Err() == nil && (n == 0 || time.Since(began) < length); n++ {
			err = g.step(i, n)
			done.Add(1)
		}
		return err
	})
	return float64(done.Load()), err
}

// times lets the gang do count steps, rounded up to as many for each worker, outside of any round. It returns their number.
func (g gang) times(ctx context.Context, count int) (float64, error) {
	each := (count + g.workers - 1) / g.workers
	err := fanOut(ctx, g.workers, g.workers, func(ctx context.Context, i int) (err error) {
		for n := 0; n < each && err == nil && ctx.Err() == nil; n++ {
			err = g.step(i, n)
		}
		return err
	})
	return float64(each * g.workers), err
}
