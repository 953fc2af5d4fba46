package watchdog

import "time"

// State is how a disk is, from best to worst.
type State uint8

const (
	// Sound includes busy and full.
	Sound State = iota
	// Slow means that flushes keep taking half a second or more. A disk that has hung is Slow until it has proved itself again.
	Slow
	// Hung means that a write does not end.
	Hung
	// Failed means that the disk has given an error, is read-only, or no longer has the directory. It is final.
	Failed
)

// String is "sound", "slow", "hung" or "failed".
func (s State) String() string { return [...]string{"sound", "slow", "hung", "failed"}[s] }

const (
	stepTime       = 250 * time.Millisecond
	stepsPerSecond = int(time.Second / stepTime)

	// hungSteps is how many stalled steps one probe may have.
	hungSteps = 5 * stepsPerSecond
	// starvedSteps is how long a probe, or one step of a write, may wait on a busy disk. Health has to tell within 30 s.
	starvedSteps = 24 * stepsPerSecond
	// workSteps is hungSteps for the owner's writes, which also need the processor.
	workSteps = 15 * stepsPerSecond
	// longWorkSteps is starvedSteps for a write without steps, which may be a flush of gigabytes.
	longWorkSteps = 120 * stepsPerSecond
	// A disk is slow from slowDebt until its debt is paid. maxDebt bounds how long that takes.
	slowDebt = 6 * stepsPerSecond
	maxDebt  = 8 * stepsPerSecond
)

// signs is what one step has seen.
type signs struct {
	// waiting says that a probe of an earlier step has not ended.
	waiting bool
	busy    bool
	// work is what Options.Working returns.
	work uint64
}

// classifier turns signs into a State other than Failed.
type classifier struct {
	stepwise bool // Options.Stepwise
	state    State
	// waited and stalled count steps of the probe that runs.
	waited, stalled int
	// debt is stalled steps less other steps.
	debt                    int
	work                    uint64
	workWaited, workStalled int
}

func (v *classifier) step(s signs) State {
	if s.waiting {
		v.waited++
	} else {
		v.waited = 0
		v.stalled = 0
	}
	if s.waiting && !s.busy {
		v.stalled++
		v.debt = min(v.debt+1, maxDebt)
	} else {
		v.debt = max(v.debt-1, 0)
	}
	if s.work == 0 || s.work != v.work {
		v.work = s.work
		v.workWaited = 0
		v.workStalled = 0
	} else {
		v.workWaited++
		if !s.busy {
			v.workStalled++
		}
	}
	switch {
	case v.stalled >= hungSteps, v.waited >= starvedSteps, v.workStalled >= workSteps, v.workWaited >= longWorkSteps:
		v.state = Hung
	case v.stepwise && (v.workStalled >= hungSteps || v.workWaited >= starvedSteps):
		v.state = Hung
	case v.debt >= slowDebt, v.debt > 0 && v.state != Sound:
		v.state = Slow
	default:
		v.state = Sound
	}
	return v.state
}
