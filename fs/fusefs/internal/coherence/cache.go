package coherence

import (
	"context"
	"log/slog"
	"os"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hanwen/go-fuse/v2/fuse"
	"github.com/puzpuzpuz/xsync/v4"
	"github.com/strakefs/strake/fs/extent"
	"github.com/strakefs/strake/fs/fid"
	"github.com/strakefs/strake/fs/fusefs/internal/ledger"
	"github.com/strakefs/strake/fs/internal/procfs"
	"github.com/strakefs/strake/fs/stats"
	"golang.org/x/sys/unix"
)

const (
	// Timeout is how long the kernel may cache a name or attributes under a lock. It equals the eviction time, since a stopped client process can
	// invalidate nothing.
	Timeout = 60 * time.Second
	// Generation is that of every node but a revived directory (Names.GenerationOf): node numbers are never reused.
	Generation = 1
	// BlockSize is st_blksize. Requests of 1 MiB reach the client whole, but programs that buffer st_blksize bytes for each open
	// file should not take that much.
	BlockSize = 64 << 10
)

// pageSize is the kernel's, in bytes.
func pageSize() uint64 { return uint64(os.Getpagesize()) }

// Opcodes of FUSE requests (include/uapi/linux/fuse.h).
const (
	opLookup, opGetattr, opSetattr, opOpen, opRead, opWrite, opRelease = 1, 3, 4, 14, 15, 16, 18
	opGetxattr, opRemovexattr, opFlush, opOpendir, opReleasedir        = 22, 24, 25, 27, 29
)

// Client is what the package needs of the file system. Its methods are those of client.Client.
type Client interface {
	Place(ctx context.Context, dir fid.FID) (parent fid.FID, name string, err error)
	Renaming() bool
	Mappable(f fid.FID) bool
	ReadsPages(f fid.FID) (reads, alone bool)
	Resized(f fid.FID)
	WaitingPages(f fid.FID) []extent.Extent
	SharedSize(f fid.FID) (shared, pagedWriter bool)
	Size(ctx context.Context, f fid.FID) (uint64, error)
	Heard(f fid.FID, size uint64)
}

// Request is the context of a FUSE request.
type Request interface {
	context.Context
	// YieldReader lets another goroutine read /dev/fuse, because this request is going to wait for other requests of the same mount.
	YieldReader()
}

// Nodes converts between FIDs and the node numbers of a mount whose root is Root.
type Nodes struct{ Root fid.FID }

// FID is the FID of a node number.
func (n Nodes) FID(node uint64) fid.FID {
	return pick(node == fuse.FUSE_ROOT_ID, n.Root, fid.FromIno(inodeNumber(node)))
}

// Node is the usual node number of a FID. A snapshot's directory may have others: see Child.
func (n Nodes) Node(f fid.FID) uint64 { return pick(f == n.Root, fuse.FUSE_ROOT_ID, f.Ino()) }

// Options of a Cache.
type Options struct {
	Nodes
	Client Client
	// Conn is closed by Cache.Close.
	Conn *Conn
	// Proc may be nil, and stays the caller's.
	Proc *procfs.FS
	// Ledger has the nodes that the kernel has already, and gets the changes. It may be nil.
	Ledger *ledger.Ledger
	Log    *slog.Logger
	// Stats gets StatsPrefix+"fallback_stats" and StatsPrefix+"kernel_features"; it may be nil.
	Stats       *stats.Registry
	StatsPrefix string
}

// Cache stands for the kernel's caches of one mount. Safe for concurrent use.
type Cache struct {
	Inodes *Inodes
	Names  Names
	Attrs  Attrs
	Pages  Pages
	*mount
}

// mount is what the three caches share: the connection, and the means to observe the kernel.
type mount struct {
	Nodes
	client    Client
	conn      *Conn
	log       *slog.Logger
	features  featureSet
	fallbacks fallbacks
	// seesThreads says that proc shows the states of threads.
	proc        *procfs.FS
	seesThreads bool
	// overridesModes says that this process may search any directory and read any file.
	overridesModes bool
	// life ends with the mount, and wait has the goroutines that Close waits for.
	life context.Context
	stop context.CancelFunc
	wait sync.WaitGroup

	// probed says that probeFileHandles has ended.
	probed   atomic.Bool
	internal internalThreads
	anchor   anchor
	// replies are those with names and attributes that the kernel may not have applied.
	replies replyTable
	readers readerTable
	unseen  unseenReaders
	reads   readTable
	writes  writeTable
}

// New makes the Cache of a mount. Init, Start and Close follow in that order.
func New(o Options) *Cache {
	m := &mount{Nodes: o.Nodes, client: o.Client, conn: o.Conn, log: o.Log, proc: o.Proc, seesThreads: o.Proc.ShowsThreads()}
	m.overridesModes = procfs.HasCapability(unix.CAP_DAC_OVERRIDE) || procfs.HasCapability(unix.CAP_DAC_READ_SEARCH)
	m.life, m.stop = context.WithCancel(context.Background())
	m.internal.byThread = xsync.NewMap[uint32, *internalReplies]()
	m.anchor.root = -1
	m.readers.byNode = xsync.NewMap[uint64, *fileReaders]()
	m.features.set(featureCallerSyscall, m.seesThreads && m.proc.ShowsCalls())
	m.fallbacks.register(o.Stats, o.StatsPrefix+"fallback_stats")
	if o.Stats != nil {
		o.Stats.Text(o.StatsPrefix+"kernel_features", "What the mount has found that its kernel and its privileges allow.", m.features.String)
	}
	s := &sizes{mount: m, kernel: mountedKernel{m}}
	s.inodeLocks = inodeLocks{startCall: m.startCall, withFile: m.withFile, waiting: map[uint64]*inodeLock{}}
	s.truncates.pauses = map[uint64]*writePause{}
	c := &Cache{mount: m, Pages: Pages{mount: m, sizes: s, appends: splitAppends{byNode: map[uint64]*splitAppend{}}}}
	c.Attrs = Attrs{mount: m, sizes: s, pages: &c.Pages}
	m.unseen = unseenReaders{readers: &m.readers, graces: m.fallbacks[fallbackThreadNotRun], wait: &m.wait, kernel: unseenKernel{
		size: s.kernelSize, invalidateAttrs: m.invalidateAttrs, lockInode: s.inodeLocks.acquire,
		readsPages: func(node uint64) bool {
			reads, _ := m.client.ReadsPages(m.FID(node))
			return reads
		},
		startEviction: func(node uint64) <-chan struct{} {
			return m.startCall(func() error {
				c.Pages.evictLastPage(node, 0, -1, m.writes.pages(node))
				return nil
			}).done
		},
	}}
	c.Inodes = newInodes()
	if o.Ledger != nil {
		c.Inodes.load(o.Ledger)
	}
	c.Names = Names{mount: m, sizes: s, inodes: c.Inodes, drops: make(chan struct{}, notificationsMax),
		followers: make(chan struct{}, followersMax), lookupFollowers: make(chan struct{}, followersMax)}
	return c
}

// Init takes the features that the kernel's INIT request announces.
func (c *Cache) Init(init *fuse.InitIn) { c.features.readInit(init) }

// Start probes the remaining features. It does not wait for the result: an automounter keeps the path blocked until the mount is reported.
func (c *Cache) Start() {
	c.wait.Go(c.probeFileHandles)
	c.wait.Go(c.sweepReplies)
}

// Close waits for the package's goroutines. Precondition: the connection has ended, or was never served.
func (c *Cache) Close() {
	c.stop()
	c.conn.Close()
	c.wait.Wait()
	c.anchor.closeUnused()
}

// Received is called for every request, before its handler.
func (c *Cache) Received(h *fuse.InHeader) {
	c.replies.received(h)
	c.reads.received(h)
}

// Replied is called for every request, after its reply was written.
func (c *Cache) Replied(h *fuse.InHeader) {
	c.replies.replied(h)
	c.readers.replied(h)
	c.reads.replied(h)
}

// EndedReadAhead counts a READ that the server has failed because read-ahead kept mapped pages from being written back and dropped.
func (c *Cache) EndedReadAhead() { c.fallbacks[fallbackReadAheadEnded].Inc() }

func pick[T any](is bool, a, b T) T {
	if is {
		return a
	}
	return b
}
