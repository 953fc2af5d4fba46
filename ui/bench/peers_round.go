package bench

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"runtime"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"golang.org/x/sys/unix"

	"github.com/strakefs/strake/ui/bench/load"
	"github.com/strakefs/strake/ui/terminal"
)

const (
	manyTasks = 16 // of the rows that end in -16
	dataTasks = 2  // of streams and random I/O
)

// peerSample is one row on one system in one round.
type peerSample struct {
	Rate
	serverCPU, clientCPU time.Duration // 0 where the processes are not the bench's
	machineCPU           time.Duration
	requests             int64 // to the MDT; counted only with -o writeback
}

type peerCell struct{ row, column string }

// peerSamples has the rounds of each cell, in order.
type peerSamples map[peerCell][]peerSample

// heat is work that gives several rows, since each needs what the one before has left. All entrants run one heat before any runs the next.
type heat struct {
	rows []string
	run  func(l *lane, ctx context.Context)
}

func heats() []heat {
	return []heat{
		mdHeat(1), mdHeat(manyTasks),
		{[]string{"small-create", "small-read", "ls", "small-unlink"}, (*lane).small},
		{[]string{streamWrite, streamRead, randRead}, (*lane).streams},
		{[]string{randWrite}, (*lane).randomWrites},
		{[]string{hardWrite, easyWrite}, (*lane).io500},
		{[]string{shareHandOver, shareCreate, shareRead, shareUnlink, shareRecords}, (*lane).sharing},
		{[]string{treeUntar, treeRead, treeReread, treeRemove}, (*lane).tree},
	}
}

// takesPart says whether an entrant runs a heat.
func (o *peersOptions) takesPart(e entrant, h heat) bool {
	if e.column == bareDisk && !slices.Contains(h.rows, streamRead) {
		return false
	}
	if e.name == inMemory && !slices.ContainsFunc(h.rows, func(row string) bool { return strings.Contains(row, "create") }) {
		return false // It is not made for large files.
	}
	return slices.ContainsFunc(o.rows, func(r peerRow) bool {
		return slices.Contains(h.rows, r.name) && (len(e.mnts) > 1 || !r.group.needsTwoMounts())
	})
}

// measure runs all rounds; who comes first changes with the round.
func (o *peersOptions) measure(ctx context.Context, field []entrant, found peerSamples, line *terminal.Line) error {
	var text atomic.Value
	text.Store("")
	defer line.Show(func() string { return text.Load().(string) })()
	// For the schedule each heat is a round, and the heats of one of the report's rounds have the same order.
	all := heats()
	order := func(n int) []int { return rotating(len(field))(n / len(all)) }
	return schedule{order: order, while: upTo(o.rounds * len(all))}.run(func(n, arm int) error {
		round, number := n/len(all), n%len(all)
		e, h := field[arm], all[number]
		if !o.takesPart(e, h) {
			return nil
		}
		name := fmt.Sprintf("/heat%d.%d", round, number) // A second mount may still have an earlier name cached.
		l := lane{o: o, entrant: e, dir: e.mnts[0] + name, secondDir: e.mnts[len(e.mnts)-1] + name, found: found}
		l.show = func(row string) { text.Store(fmt.Sprintf("round %d of %d, %s: %s", round+1, o.rounds, e.column, row)) }
		l.requests = func() (int64, error) { return e.flushedRequests(ctx) }
		select {
		case <-time.After(o.pause):
		case <-ctx.Done():
			return fmt.Errorf("bench: %w", context.Cause(ctx))
		}
		unix.Sync() // Nobody pays for the writes of the one before.
		l.do(func() error { return l.setNear(ctx, o.near) })
		l.do(func() error { return os.Mkdir(l.dir, 0o755) })
		h.run(&l, ctx)
		if l.do(func() error { return os.RemoveAll(l.dir) }); l.err != nil {
			return fmt.Errorf("bench: %s: %w", e.column, l.err)
		}
		return nil
	})
}

// lane is one entrant in one heat. After an error its steps do nothing.
type lane struct {
	entrant
	o         *peersOptions
	dir       string
	secondDir string // dir through the second mount, if there is one
	found     peerSamples
	show      func(row string)
	requests  func() (int64, error)
	err       error
}

func (l *lane) do(step func() error) {
	if l.err == nil {
		l.err = step()
	}
}

// take is a step that gives a row's sample.
func (l *lane) take(row string, run func() (Rate, error)) {
	l.do(func() error {
		l.show(row)
		runtime.GC() // Now, and not within a phase of a few milliseconds.
		sent, unsent := l.requests()
		before, early := l.cpu()
		rate, err := run()
		after, late := l.cpu()
		total, uncounted := l.requests()
		if err := errors.Join(unsent, early, err, late, uncounted); err != nil {
			return fmt.Errorf("%s: %w", row, err)
		}
		cell := peerCell{row, l.column}
		l.found[cell] = append(l.found[cell], peerSample{rate, after.serverCPU - before.serverCPU, after.clientCPU - before.clientCPU, after.machineCPU - before.machineCPU, total - sent})
		return nil
	})
}

func (l *lane) cpu() (s peerSample, err error) {
	servers, clients := l.serversAndClients()
	var errs [3]error
	s.serverCPU, errs[0] = cpuOf(servers)
	s.clientCPU, errs[1] = cpuOf(clients)
	s.machineCPU, errs[2] = machineCPU()
	return s, errors.Join(errs[:]...)
}

// mdHeat is `md -u` without the stat and rename of directories, which are in no row.
func mdHeat(tasks int) heat {
	row := func(name string) string { return fmt.Sprintf("%s-%d", name, tasks) }
	ofFiles := []string{row("create"), row("stat"), row("read"), row("unlink")}
	return heat{append([]string{row("mkdir")}, ofFiles...), func(l *lane, ctx context.Context) {
		phase := func(name string, p load.Phase, items int) {
			m := load.MD{Dirs: []string{l.dir}, Tasks: tasks, Items: items / tasks, Unique: true}
			l.take(name, func() (Rate, error) { return m.Run(ctx, p) })
		}
		phase(row("tree"), load.TreeCreation, 0)
		if l.o.wants(row("mkdir")) {
			phase(row("mkdir"), load.DirCreation, l.o.dirs)
			phase(row("rmdir"), load.DirRemoval, l.o.dirs)
		}
		if l.o.wants(ofFiles...) {
			for i, p := range []load.Phase{load.FileCreation, load.FileStat, load.FileRead, load.FileRemoval} {
				phase(ofFiles[i], p, l.o.items)
			}
		}
	}}
}

func (l *lane) small(ctx context.Context) {
	for _, p := range smallPhases(ctx, load.Files{Dir: l.dir, Count: l.o.files, Size: SmallBlock}) {
		l.take(p.row, p.run)
	}
}

func (l *lane) streams(ctx context.Context) {
	s := l.o.filling([]string{l.dir}, dataTasks)
	l.do(s.Allocate)
	l.take(streamWrite, func() (Rate, error) { return s.Write(ctx) })
	l.coldReads(ctx, s, streamRead, randRead, l.o.near)
	if l.isOwnStrake() {
		l.coldReads(ctx, s, nearStreamRead, nearRandRead, true)
	}
}

// coldReads gives two rows from the files of s. near allows short-circuit reads.
func (l *lane) coldReads(ctx context.Context, s load.Stream, streamRow, randRow string, near bool) {
	if l.o.wants(streamRow) {
		if l.restart != nil {
			l.do(l.restart)
		}
		l.do(s.CheckSizes) // It waits for the servers, which the clock is not to do.
		l.do(func() error { return l.setNear(ctx, near) })
		l.do(l.dropCaches)
		l.take(streamRow, func() (Rate, error) { return s.Read(ctx) })
	}
	if l.o.wants(randRow) {
		l.do(func() error { return l.setNear(ctx, near) })
		l.do(l.dropCaches)
		l.take(randRow, func() (Rate, error) { return l.o.reads(s).Read(ctx) })
	}
}

// setNear allows or forbids short-circuit reads on strake's clients, which forget that when they are restarted.
func (l *lane) setNear(ctx context.Context, near bool) error {
	if !l.isOwnStrake() {
		return nil
	}
	value := "0"
	if near {
		value = "1"
	}
	_, clients := l.serversAndClients()
	return setOnAll(ctx, clients, "osc.*.near_reads", value)
}

// dropCaches leaves the programs of the entrant's processes warm: one that has just started has not touched most of its code yet.
func (l *lane) dropCaches() error {
	if !l.o.drop {
		return nil
	}
	if err := dropHostCaches(); err != nil {
		return fmt.Errorf("%w (--drop-caches=false does without)", err)
	}
	for _, p := range l.list {
		f, err := os.Open(fmt.Sprintf("/proc/%d/exe", p.cmd.Process.Pid))
		if err != nil {
			return err
		}
		_, err = io.Copy(io.Discard, f)
		if err := errors.Join(err, f.Close()); err != nil {
			return err
		}
	}
	return nil
}

func (l *lane) randomWrites(ctx context.Context) {
	r := l.o.writes([]string{l.dir}, dataTasks)
	l.do(r.Files.Allocate)
	l.take(randWrite, func() (Rate, error) { return r.Write(ctx) })
}

func (l *lane) io500(ctx context.Context) {
	easy := load.Stream{Dirs: []string{l.dir}, Name: "easy", Tasks: hardRanks, BlockBytes: int64(l.o.records) * hardRecord, TransferBytes: StreamBlock, Fsync: true}
	l.take(easyWrite, func() (Rate, error) { return easy.Write(ctx) })
	if l.o.wants(hardWrite) {
		hard := task{Count: l.o.records, Size: hardRecord}.records(l.dir+"/hard", hardRanks)
		unix.Sync() // Not every peer's fsync reaches the disk.
		l.take(hardWrite, func() (Rate, error) { return hard.Write(ctx) })
		l.do(hard.CheckSizes)
	}
}

func (l *lane) sharing(ctx context.Context) {
	in := func(name string) load.Sharing {
		l.do(func() error { return os.Mkdir(l.dir+name, 0o755) })
		return load.Sharing{Dirs: [2]string{l.dir + name, l.secondDir + name}, Count: l.o.sharedFiles}
	}
	queue, files, records := in("/queue"), in("/files"), in("/records")
	if l.o.wants(shareHandOver) {
		l.take(shareHandOver, func() (Rate, error) { return queue.HandOver(ctx) })
	}
	if l.o.wants(shareCreate, shareRead, shareUnlink) {
		l.take(shareCreate, func() (Rate, error) { return files.Create(ctx) })
		l.take(shareRead, func() (Rate, error) { return files.Read(ctx) })
		l.take(shareUnlink, func() (Rate, error) { return files.Unlink(ctx) })
	}
	if l.o.wants(shareRecords) {
		l.take(shareRecords, func() (Rate, error) { return records.Records(ctx, hardRecord) })
	}
}

func (l *lane) tree(ctx context.Context) {
	tree := load.NewTree(l.o.treeEntries)
	l.take(treeUntar, func() (Rate, error) { return tree.Unpack(ctx, l.dir) })
	if l.o.wants(treeRead, treeReread, treeRemove) {
		l.do(l.dropCaches)
		l.take(treeRead, func() (Rate, error) { return tree.Read(ctx, l.secondDir) })
		l.take(treeReread, func() (Rate, error) { return tree.Read(ctx, l.secondDir) })
		l.take(treeRemove, func() (Rate, error) { return tree.Remove(ctx, l.dir) })
	}
}
