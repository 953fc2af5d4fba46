package bench

import (
	"cmp"
	"context"
	"fmt"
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
)

// globalLock compares strake's accounting with one lock for all ids, by threads inside the MDT. Through a mount the threads spend
// nearly all their time elsewhere, and seldom meet at the lock. It takes a seventh of the time that the experiment has left.
func (r *seedRun) globalLock(ctx context.Context) error {
	defer func(end time.Time) { r.deadline = end }(r.deadline)
	r.deadline = time.Now().Add(time.Until(r.deadline) / 7)
	f := r.found
	for _, op := range [...]string{"creates", "unlinks"} {
		f.deciding = append(f.deciding, f.compare(lockBar, "%s by %d in the MDT, on/global lock", op, surveyThreads))
	}
	creates, unlinks := f.deciding[0], f.deciding[1]
	err := r.quotaLever(quotaControl).hold(ctx, func(to func(int) error) error {
		return r.settle(ctx, spellOf(func() error {
			var removed [2]piece
			err := r.round(creates, func(arm int) (piece, error) {
				if err := to(r.effective(arm)); err != nil {
					return piece{}, err
				}
				create, unlink, err := r.survey(ctx)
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

// survey runs one slice of creates and one of unlinks inside the MDT, each with its commit. Their CPU time is not measured.
func (r *seedRun) survey(ctx context.Context) (create, unlink piece, err error) {
	files := min(int64(max(r.slice, cmp.Or(r.writeSlice, writeSliceDefault))/surveyFileTime), surveyFilesMax)
	text, err := answerOf(ctx, r.mds(), func(p *param.Process) ([]param.Node, error) {
		if err := setParam(p, "mdt.*.survey", fmt.Sprintf("%d,%d,%d", surveyThreads, files, ordinary)); err != nil {
			return nil, err
		}
		return p.Get("mdt.*.survey", false)
	})
	if err == nil {
		_, err = fmt.Sscan(text, &create.elapsed, &unlink.elapsed)
	}
	create.count, unlink.count = surveyThreads*files, surveyThreads*files
	return create, unlink, err
}
