package bench

import (
	"context"
	"fmt"
	"os"
	"slices"

	"github.com/strakefs/strake/ui/bench/load"
)

// sliceDirs is one directory as each of a cluster's two mounts shows it.
type sliceDirs [2]string

// sliceStep is the work of one slice of `compare`.
type sliceStep struct {
	row string // empty if it only prepares the next step
	run func(ctx context.Context, dirs sliceDirs) (Rate, error)
}

// sequence is steps that run in one directory, each on what the one before has left.
type sequence []sliceStep

// compareSequences has all rows of `compare`. items is the number of empty files in a slice, which the other sizes follow.
func compareSequences(items int) []sequence {
	var list []sequence
	for _, tasks := range []int{1, manyTasks} {
		list = append(list, mdSequences(tasks, items)...)
	}
	return slices.Concat(list, smallSequences(items/2), sharingSequences(items/4), dataSequences(items))
}

func mdSequences(tasks, items int) []sequence {
	phase := func(p load.Phase) func(context.Context, sliceDirs) (Rate, error) {
		return func(ctx context.Context, dirs sliceDirs) (Rate, error) {
			return load.MD{Dirs: dirs[:1], Tasks: tasks, Items: items / tasks, Unique: true}.Run(ctx, p)
		}
	}
	row := func(name string, p load.Phase) sliceStep {
		return sliceStep{fmt.Sprintf("%s-%d", name, tasks), phase(p)}
	}
	tree := sliceStep{run: phase(load.TreeCreation)}
	return []sequence{
		{tree, row("create", load.FileCreation), row("stat", load.FileStat), row("read", load.FileRead), row("unlink", load.FileRemoval)},
		{tree, row("mkdir", load.DirCreation), row("rmdir", load.DirRemoval)},
	}
}

// eachFile does op with files of one size, through one of the mounts.
func eachFile(mount, count, size int, op load.Op) func(context.Context, sliceDirs) (Rate, error) {
	return func(ctx context.Context, dirs sliceDirs) (Rate, error) {
		return load.Files{Dir: dirs[mount], Count: count, Size: size}.Run(ctx, op)
	}
}

func smallSequences(files int) []sequence {
	each := func(op load.Op) func(context.Context, sliceDirs) (Rate, error) {
		return eachFile(0, files, SmallBlock, op)
	}
	list := func(mount int) func(context.Context, sliceDirs) (Rate, error) {
		return func(ctx context.Context, dirs sliceDirs) (Rate, error) {
			return load.Files{Dir: dirs[mount], Count: files, Size: SmallBlock}.List(ctx)
		}
	}
	return []sequence{
		{{"small-create", each(load.Create)}, {"small-read", each(load.Read)}, {"ls", list(0)}, {"small-unlink", each(load.Unlink)}},
		{{run: each(load.Create)}, {"share-ls", list(1)}},
	}
}

func sharingSequences(count int) []sequence {
	handOver := func(ctx context.Context, dirs sliceDirs) (Rate, error) {
		return load.Sharing{Dirs: dirs, Count: count}.HandOver(ctx)
	}
	records := func(ctx context.Context, dirs sliceDirs) (Rate, error) {
		return load.Sharing{Dirs: dirs, Count: count}.Records(ctx, hardRecord)
	}
	return []sequence{{{shareHandOver, handOver}}, {{shareRecords, records}}}
}

func dataSequences(items int) []sequence {
	files := max(items/32, 1)
	stream := func(dirs sliceDirs) load.Stream {
		return load.Stream{Dirs: dirs[:1], Name: "stream", Tasks: dataTasks, BlockBytes: int64(items/16) * StreamBlock, TransferBytes: StreamBlock, Fsync: true}
	}
	write := func(ctx context.Context, dirs sliceDirs) (Rate, error) { return inBlocks(stream(dirs).Write(ctx)) }
	read := func(ctx context.Context, dirs sliceDirs) (Rate, error) { return inBlocks(stream(dirs).Read(ctx)) }
	random := func(ctx context.Context, dirs sliceDirs) (Rate, error) {
		s := stream(dirs)
		s.TransferBytes = SmallBlock
		s.Direct = true
		return load.Random{Files: s, Count: int64(items)}.Read(ctx)
	}
	// A stream may go past the servers' page caches. The random reads are the same each time, so an untimed pass warms both builds alike.
	warm := sliceStep{run: random}
	return []sequence{
		{{"1m-create", eachFile(0, files, StreamBlock, load.Create)}, {"1m-read", eachFile(1, files, StreamBlock, load.Read)}},
		{{streamWrite, write}, {streamRead, read}, warm, {randRead, random}},
	}
}

// inBlocks turns a count of bytes into one of transfers.
func inBlocks(r Rate, err error) (Rate, error) {
	r.Count /= StreamBlock
	return r, err
}

// makeDirs and removeDirs begin and end every sequence.
func makeDirs(_ context.Context, dirs sliceDirs) (Rate, error) {
	return Rate{}, os.Mkdir(dirs[0], 0o755)
}

func removeDirs(_ context.Context, dirs sliceDirs) (Rate, error) {
	return Rate{}, os.RemoveAll(dirs[0])
}
