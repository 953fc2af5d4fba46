package load

import (
	"context"
	"fmt"
	"slices"
	"strconv"
	"sync/atomic"

	"golang.org/x/sys/unix"
)

// Phase is one of MD, by the name that mdtest gives it.
type Phase string

// The phases of MD.
const (
	TreeCreation Phase = "Tree creation"
	DirCreation  Phase = "Directory creation"
	DirStat      Phase = "Directory stat"
	DirRename    Phase = "Directory rename"
	DirRemoval   Phase = "Directory removal"
	FileCreation Phase = "File creation"
	FileStat     Phase = "File stat"
	FileRead     Phase = "File read"
	FileRemoval  Phase = "File removal"
	TreeRemoval  Phase = "Tree removal"
)

// Phases are those for directories, files or both, in the order to run them in. After the last nothing is left.
func Phases(dirs, files bool) []Phase {
	list := []Phase{TreeCreation}
	if dirs {
		list = append(list, DirCreation, DirStat, DirRename, DirRemoval)
	}
	if files {
		list = append(list, FileCreation, FileStat, FileRead, FileRemoval)
	}
	return append(list, TreeRemoval)
}

// MD is mdtest's work: each task has items, which are spread evenly over the folders of a tree.
type MD struct {
	Dirs          []string      // one folder as each mount shows it; task i uses Dirs[i%len(Dirs)]
	Tasks         int           // 1 at least
	Items         int           // of each task
	Unique        bool          // each task has a tree of its own
	Shift         int           // from one phase to the next, a task moves on to the items of the task so many further
	Depth, Branch int           // of the tree; depth 0 is one folder
	WriteBytes    int           // to each new file
	ReadBytes     int           // of each file, WriteBytes at most; 0 opens and closes
	Fsync         bool          // before a new file is closed
	Done          *atomic.Int64 // unless nil, grows by one for each operation while a phase runs
}

// folders are those of a tree, relative to its top and ending in a slash, parents first.
func (m MD) folders() []string {
	list, from := []string{"/"}, 0
	for range m.Depth {
		level := list[from:]
		from = len(list)
		for _, parent := range level {
			for i := range m.Branch {
				list = append(list, parent+"branch."+strconv.Itoa(i)+"/")
			}
		}
	}
	return list
}

// top is that of the owner's tree, as a task sees it.
func (m MD) top(t *task, owner int) string {
	if !m.Unique {
		owner = 0
	}
	return m.Dirs[t.index%len(m.Dirs)] + "/tree." + strconv.Itoa(owner)
}

// Run runs one phase and counts the items of all tasks, or as mdtest does the folders of one tree.
func (m MD) Run(ctx context.Context, p Phase) (Rate, error) {
	if p == TreeCreation || p == TreeRemoval {
		return m.tree(ctx, p)
	}
	kind, step := "dir.", slices.Index([]Phase{DirCreation, DirStat, DirRename, DirRemoval}, p)
	if step < 0 {
		kind, step = "file.", slices.Index([]Phase{FileCreation, FileStat, FileRead, FileRemoval}, p)
	}
	folders, content := m.folders(), Block(m.WriteBytes)
	return team{tasks: m.Tasks, done: m.Done}.run(ctx, func(t *task) error {
		owner := (t.index + step*(m.Shift%m.Tasks)) % m.Tasks
		top, name := m.top(t, owner), kind+"mdtest."+strconv.Itoa(owner)+"."
		path := func(i int64) string {
			return top + folders[i*int64(len(folders))/int64(m.Items)] + name + strconv.FormatInt(i, 10)
		}
		if p == DirRename {
			return rotate(t, int64(m.Items), path)
		}
		call := m.call(p, content)
		return t.repeat(int64(m.Items), func(i int64) error { return call(path(i)) })
	})
}

func (m MD) call(p Phase, content []byte) func(path string) error {
	switch p {
	case DirCreation:
		return mkdir
	case DirStat:
		return func(path string) error { return named("stat", path, unix.Stat(path, new(unix.Stat_t))) }
	case DirRemoval:
		return rmdir
	case FileCreation:
		return func(path string) error { return create(path, unix.O_RDWR, content, m.Fsync) }
	case FileStat:
		return func(path string) error { return statFile(path, m.WriteBytes) }
	case FileRead:
		buf := make([]byte, m.ReadBytes)
		return func(path string) error { return readBack(path, unix.O_RDWR, buf, content[:m.ReadBytes]) } // mdtest opens for writing too.
	case FileRemoval:
		return unlink
	}
	panic(fmt.Sprintf("load: no phase %q", p))
}

// rotate leaves the same names after count renames: the first item steps aside, each next one takes the name that is free, the first one takes the last.
func rotate(t *task, count int64, path func(int64) string) error {
	if count < 2 {
		return nil
	}
	aside := path(0) + ".aside"
	free := aside
	return t.repeat(count, func(i int64) error {
		from, to := path(i), free
		if i == count-1 {
			from = aside
		}
		free = from
		return named("rename", from, unix.Rename(from, to))
	})
}

func (m MD) tree(ctx context.Context, p Phase) (Rate, error) {
	folders, call, trees := m.folders(), mkdir, 1
	if p == TreeRemoval {
		slices.Reverse(folders)
		call = rmdir
	}
	if m.Unique {
		trees = m.Tasks
	}
	rate, err := team{tasks: trees, done: m.Done}.run(ctx, func(t *task) error {
		return t.repeat(int64(len(folders)), func(i int64) error { return call(m.top(t, t.index) + folders[i]) })
	})
	rate.Count /= int64(trees)
	return rate, err
}
