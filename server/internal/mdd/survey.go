package mdd

import (
	"context"
	"errors"
	"fmt"
	"runtime"
	"strconv"
	"sync"
	"time"

	"github.com/strakefs/strake/fs/attr"
	"github.com/strakefs/strake/fs/fid"
	"github.com/strakefs/strake/fs/status"
	"github.com/strakefs/strake/server/internal/mdd/record"
)

// Survey is a benchmark of the name space without clients, requests or DLM locks, like Lustre's mds-survey. Each thread creates empty files
// in a directory of its own, and then unlinks them. The directories have no name, so no path leads a client to them.
type Survey struct {
	// Threads is the number of OS threads, Files the number of files of each. Unlike a goroutine, a thread that waits sleeps in the kernel, as
	// Lustre's service threads do.
	Threads, Files uint32
	// Owner is the uid and gid of the files. Its quota limits apply.
	Owner uint32
}

// surveyThreadsMax bounds the memory that the threads' Envs take.
const surveyThreadsMax = 256

// Check returns an error of kind Invalid for a survey that is empty, has too many threads, or needs more FIDs than one sequence has.
func (s Survey) Check() error {
	if s.Threads == 0 || s.Threads > surveyThreadsMax || s.Files == 0 || uint64(s.Threads)*(uint64(s.Files)+1) >= fid.Width {
		return status.Errorf(status.Invalid, "mdt: a survey has 1 to %d threads, a file or more for each, and fewer than %d inodes",
			surveyThreadsMax, fid.Width)
	}
	return nil
}

// Run blocks until the survey is over, and returns how long the creates and the unlinks took, each including its commit. It removes what it has
// created even if a create is refused. Only a crash, a failed device or the end of ctx leaves inodes behind.
// Precondition: Check has passed, and nobody else uses seq.
func (s Survey) Run(ctx context.Context, ns *Namespace, seq fid.Seq, now attr.Time) (create, unlink time.Duration, err error) {
	by := Origin{Now: now, Cred: &attr.Cred{UID: s.Owner, GID: s.Owner}}
	threads, dirs := make([]surveyThread, s.Threads), ns.NewTxn()
	dirs.Begin(by)
	for i := range s.Threads {
		w := &threads[i]
		w.txn = ns.NewTxn()
		w.by = by
		w.dir = BlankInode(fid.FID{Seq: seq, OID: 1 + i*(s.Files+1)}, attr.TypeDir|0o777, now)
		dirs.PutNew(&w.dir)
		dirs.Charges.AddUnchecked(&w.dir)
	}
	if _, err := dirs.Publish(); err != nil {
		return 0, 0, fmt.Errorf("mdt: survey: %w", err)
	}
	create, createErr := surveyPhase(ctx, ns, threads, func(w *surveyThread) error {
		for ; w.created < s.Files; w.created++ {
			if err := w.create(ctx, w.created); err != nil {
				return err
			}
		}
		return nil
	})
	unlink, err = surveyPhase(ctx, ns, threads, func(w *surveyThread) error {
		for i := range w.created {
			if err := w.unlink(ctx, i); err != nil {
				return err
			}
		}
		w.txn.Begin(by)
		return w.publish(w.txn.Destroy(&w.dir))
	})
	if err = errors.Join(createErr, err); err != nil {
		return 0, 0, fmt.Errorf("mdt: survey: %w", err)
	}
	return create, unlink, nil
}

// surveyPhase runs work on all threads at once, and returns the time until their changes are on disk.
func surveyPhase(ctx context.Context, ns *Namespace, threads []surveyThread, work func(*surveyThread) error) (time.Duration, error) {
	var all sync.WaitGroup
	errs, began := make([]error, len(threads)), time.Now()
	for i := range threads {
		all.Go(func() {
			runtime.LockOSThread()
			defer runtime.UnlockOSThread()
			errs[i] = work(&threads[i])
		})
	}
	all.Wait()
	err := errors.Join(append(errs, ns.KV.WaitCommitted(ctx, ns.KV.Last()))...)
	return time.Since(began), err
}

// surveyThread is the state of one thread of a Survey. The FIDs of its files follow that of dir.
type surveyThread struct {
	txn       *Txn
	by        Origin
	dir, file record.Inode
	name      []byte
	created   uint32
}

// begin starts the transaction for the file with an index, and looks its name up. reserve is as for store.KV.Throttle.
func (w *surveyThread) begin(ctx context.Context, index uint32, reserve bool) (record.Dirent, Slot, error) {
	if err := w.txn.NS.KV.Throttle(ctx, reserve); err != nil {
		return record.Dirent{}, Slot{}, err
	}
	w.txn.Env.Reset()
	w.txn.Begin(w.by)
	w.name = strconv.AppendUint(w.name[:0], uint64(index), 10)
	return w.txn.Lookup(w.dir.FID, w.name)
}

// publish publishes the transaction, or aborts it if building it has failed with err.
func (w *surveyThread) publish(err error) error {
	if err == nil {
		_, err = w.txn.Publish()
	}
	w.txn.Abort()
	return err
}

func (w *surveyThread) create(ctx context.Context, index uint32) error {
	_, slot, err := w.begin(ctx, index, false)
	if err == nil {
		return status.Exist
	}
	if !errors.Is(err, status.NotExist) {
		return err
	}
	a := CreateArgs{FID: fid.FID{Seq: w.dir.FID.Seq, OID: w.dir.FID.OID + 1 + index}, Name: w.name, Mode: attr.TypeFile | 0o644}
	if err := w.txn.NewInode(&w.file, &w.dir, &a); err != nil {
		return err
	}
	return w.publish(w.txn.Create(&w.file, &w.dir, &a, &slot, nil))
}

func (w *surveyThread) unlink(ctx context.Context, index uint32) error {
	entry, _, err := w.begin(ctx, index, true)
	if err == nil {
		err = w.txn.Get(entry.Child, &w.file)
	}
	if err != nil {
		return err
	}
	return w.publish(w.txn.Unlink(&w.dir, &w.file, &entry, false))
}
