package bench

import (
	"cmp"
	"context"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/strakefs/strake/ui/param"
)

const (
	// lockBar is how many times as fast as the global lock strake's accounting has to be inside the MDT.
	lockBar = 1.05
	// A slice inside the MDT has surveyThreads threads, as the ticket had. Each gets a file per surveyFileTime of the slice's length.
	surveyThreads  = 16
	surveyFileTime = 100 * time.Microsecond
	// surveyFilesMax keeps the FIDs of a slice within one sequence, and its time below the idle limit of the parameter socket.
	surveyFilesMax = 2000
	// sleepRounds is the number of rounds over which the threads' sleeps are counted.
	sleepRounds = 5
)

// globalLock compares strake's accounting with one lock for all ids, by threads inside the MDT. Through a mount the threads spend
// nearly all their time elsewhere, and seldom meet at the lock. It takes a third of the time that the experiment has left.
func (r *seedRun) globalLock(ctx context.Context) error {
	defer func(end time.Time) { r.deadline = end }(r.deadline)
	r.deadline = time.Now().Add(time.Until(r.deadline) / 3)
	f := r.found
	for _, op := range [...]string{"creates", "unlinks"} {
		f.deciding = append(f.deciding, f.compare(lockBar, "%s by %d in the MDT, on/global lock", op, surveyThreads))
	}
	creates, unlinks := f.deciding[0], f.deciding[1]
	files := min(int64(max(r.slice, cmp.Or(r.writeSlice, writeSliceDefault))/surveyFileTime), surveyFilesMax)
	err := r.quotaLever(quotaControl).hold(ctx, func(to func(int) error) error {
		return r.decide(ctx, spellOf(func() error {
			var removed [2]piece
			err := r.round(creates, func(arm int) (piece, error) {
				if err := to(r.effective(arm)); err != nil {
					return piece{}, err
				}
				create, unlink, err := r.survey(ctx, files)
				removed[arm] = removed[arm].plus(unlink)
				return create, err
			})
			if err == nil {
				unlinks.add(removed)
			}
			return err
		}, creates, unlinks))
	})
	f.beside("16 threads in the MDT lose by the global lock: creates, unlinks", "84 %, 92 %", "%.1f %%, %.1f %%", lossOf(creates.Ratio), lossOf(unlinks.Ratio))
	return err
}

// lockSleeps counts how often the MDS's threads sleep during surveys. Threads in line for one lock sleep at nearly every turn, so strake's have to
// sleep far less than the control's. How soon a line forms is chance, so the count is over several rounds.
func (r *seedRun) lockSleeps(ctx context.Context) error {
	var sleeps, operations [2]int64
	l, files := r.quotaLever(quotaControl), int64(r.counted()/surveyThreads+1)
	count := func(_, arm int) error {
		if err := l.set(ctx, arm); err != nil {
			return err
		}
		before, err := r.mds().sleeps()
		if err != nil {
			return err
		}
		create, unlink, err := r.survey(ctx, files)
		if err != nil {
			return err
		}
		after, err := r.mds().sleeps()
		sleeps[arm] += after - before
		operations[arm] += create.count + unlink.count
		return err
	}
	rounds := schedule{order: paired, while: upTo(sleepRounds)}
	if err := rounds.run(count); err != nil {
		return err
	}
	ours := float64(sleeps[armOurs]) / float64(operations[armOurs])
	control := float64(sleeps[armControl]) / float64(operations[armControl])
	r.found.beside("sleeps per operation in the MDT, global lock -> on", "-", "%.3f -> %.3f", control, ours)
	r.found.require("sleeps per operation in the MDT", ours, "under half of the global lock's", ours < control/2)
	return l.set(ctx, armOurs)
}

// sleeps is the voluntary context switches of the threads that a process has now.
func (p *process) sleeps() (sum int64, err error) {
	threads, err := filepath.Glob(fmt.Sprintf("/proc/%d/task/*/status", p.worker()))
	for _, name := range threads {
		text, gone := os.ReadFile(name)
		if gone != nil { // The thread has ended.
			continue
		}
		_, line, _ := strings.Cut(string(text), "\nvoluntary_ctxt_switches:")
		var n int64
		if _, err := fmt.Sscan(line, &n); err != nil {
			return 0, fmt.Errorf("bench: context switches of %s: %w", p.name, err)
		}
		sum += n
	}
	return sum, err
}

// survey lets each thread inside the MDT create some files and then unlink them, each phase with its commit. Their CPU time is not measured.
func (r *seedRun) survey(ctx context.Context, files int64) (create, unlink piece, err error) {
	text, err := answerOf(ctx, r.mds(), func(p *param.Process) ([]param.Node, error) {
		if err := setParam(p, "mdt.*.survey", fmt.Sprintf("%d,%d,%d", surveyThreads, files, ordinary)); err != nil {
			return nil, err
		}
		return p.Get("mdt.*.survey", false)
	})
	if err == nil {
		_, err = fmt.Sscan(text, &create.elapsed, &unlink.elapsed)
	}
	create.count = surveyThreads * files
	unlink.count = surveyThreads * files
	return create, unlink, err
}
