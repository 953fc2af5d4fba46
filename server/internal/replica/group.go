package replica

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"os"
	"path/filepath"
	"sync"
	"sync/atomic"
	"time"

	pb "go.etcd.io/raft/v3/raftpb"

	"github.com/strakefs/strake/fs/stats"
	"github.com/strakefs/strake/fs/status"
	"github.com/strakefs/strake/server/internal/raftlog"
	"github.com/strakefs/strake/store"
	"github.com/strakefs/strake/store/boltdev"
)

// Service is what runs on the leader.
type Service interface {
	// Start starts it for a tenure. Stop follows, also after an error.
	Start(*Tenure) error
	// Stop stops it. The tenure has ended, and the device may have stopped.
	Stop()
	// Foundation is asked by an MDS alone when the first replica wants to join.
	Foundation(context.Context) (Foundation, error)
	// Changed tells that the members or the leader have changed. leader is the addresses of another replica that leads, if one does.
	Changed(leader []string)
	// Failed tells that this replica has ended: with ErrRemoved, or with something that an operator must mend.
	Failed(error)
}

// Foundation is what an MDS alone brings into its group.
type Foundation struct {
	Device *boltdev.Device
	// Starts is a start count that later tenures must exceed.
	Starts uint64
	// Secret is given to every replica.
	Secret []byte
}

// Options of a Group.
type Options struct {
	// Device says where the tables are, and how they are opened.
	Device boltdev.Options
	// Name is that of an MDS alone. A member keeps the one that it has joined with.
	Name string
	// Addresses are where this replica is reached. Seeds are addresses of others, to join at.
	Addresses, Seeds []string
	// Dial connects to the Serve of the Group at an address.
	Dial    func(ctx context.Context, address string) (net.Conn, error)
	Service Service
	// OtherRoles says that the process has OSTs or mounts. It starts even if its replica has been removed, which then stays idle.
	OtherRoles bool
	Log        *slog.Logger
	// Stats may be nil.
	Stats *stats.Registry

	// A simulation replaces these.
	tick         time.Duration
	segmentBytes int64
	format       uint64
	now          func() bootTime
	deliver      func(m *pb.Message, receive func(*pb.Message))
}

func (o *Options) tableNames() (names []string) {
	for _, s := range o.Device.Specs {
		names = append(names, s.Name)
	}
	return names
}

// Group is one process's part in a group of replicas. An MDS alone has one too, which does nothing until a replica asks to join.
type Group struct {
	o      Options
	dir    string
	lock   *os.File // of dir; nil while alone
	tables tables
	node   atomic.Pointer[node]   // nil while alone, without a log, and after the end
	tenure atomic.Pointer[Tenure] // nil unless the Service runs
	ctx    context.Context        // ends with Close
	cancel context.CancelFunc
	wait   sync.WaitGroup

	// The Group's goroutine takes these when it can act on them.
	handOvers chan handOver
	foundings chan order
	forces    chan order

	saveMu   sync.Mutex // held while the identity is written
	mu       sync.Mutex
	id       identity           // guarded by mu
	handlers map[string]Handler // guarded by mu
}

// Open reads who the replica in a data directory is, if it has one. It starts nothing. Close the Group.
func Open(o Options) (*Group, error) {
	o.tick, o.segmentBytes = cmp.Or(o.tick, defaultTick), cmp.Or(o.segmentBytes, defaultSegmentBytes)
	o.format = cmp.Or(o.format, Format)
	if o.now == nil {
		o.now = bootClock
	}
	if o.deliver == nil {
		o.deliver = func(m *pb.Message, receive func(*pb.Message)) { receive(m) }
	}
	g := &Group{o: o, dir: filepath.Join(o.Device.Dir, DirName), handOvers: make(chan handOver), foundings: make(chan order), forces: make(chan order)}
	g.tables.o = &g.o
	g.handlers = map[string]Handler{verbJoin: Handle(g.serveJoin), verbTransfer: Handle(g.serveTransfer), verbRemove: Handle(g.serveRemove)}
	if why, err := os.ReadFile(filepath.Join(g.dir, supersededName)); err == nil {
		return nil, fmt.Errorf("%s: %s", o.Device.Dir, why)
	}
	var err error
	switch g.id, err = readIdentity(g.dir); {
	case err != nil:
	case g.id.ID == 0:
		g.id.Name = o.Name
	case g.id.Removed && !o.OtherRoles:
		err = fmt.Errorf("%s: %w: to use it again, remove %s and %s", o.Device.Dir, ErrRemoved, g.dir, joinAdvice)
	case g.id.Label.FSName != o.Device.Label.FSName:
		err = fmt.Errorf("%s is a replica of file system %q: check --fsname", o.Device.Dir, g.id.Label.FSName)
	case len(o.Addresses) == 0:
		err = fmt.Errorf("%s is a replica, which the others must reach: give --listen", o.Device.Dir)
	default:
		g.lock, err = lockDir(g.dir)
	}
	if err != nil {
		return nil, err
	}
	g.ctx, g.cancel = context.WithCancel(context.Background())
	return g, nil
}

// CheckAlone refuses to serve a replica's tables without their group: the OSTs would lose the objects of all files that those lack.
func CheckAlone(dataDir string, label store.Label) error {
	if label.Replica == 0 {
		return nil
	}
	return fmt.Errorf("%s belongs to a group of replicas, and has lost its directory %q: %s", dataDir, DirName, joinAdvice)
}

// Start sets the replica to work. It waits neither for a leader nor for a rebuild.
func (g *Group) Start() error {
	if id := g.identity(); id.Removed {
		g.o.Service.Failed(fmt.Errorf("%s: %w", g.o.Device.Dir, ErrRemoved))
		return nil
	} else if id.ID != 0 {
		if err := g.tables.open(id); err != nil {
			return err
		}
		if err := g.openLog(id); err != nil {
			return err
		}
	}
	g.wait.Go(g.run)
	return nil
}

func (g *Group) openLog(id identity) error {
	if id.LogLost || g.node.Load() != nil {
		return nil
	}
	log, err := raftlog.Open(g.dir)
	if errors.Is(err, raftlog.ErrDamaged) {
		return g.loseLog(err)
	}
	if err != nil {
		return err
	}
	if err := g.checkFork(log); err != nil {
		return errors.Join(err, log.Close())
	}
	return g.startNode(log)
}

// Close hands over if this replica leads, and stops it.
func (g *Group) Close() error {
	g.tables.update(func() { g.tables.own.Stopping = true })
	g.cancel()
	g.wait.Wait()
	g.storeCommitted()
	err := g.closeNode()
	g.tables.close()
	if g.lock != nil {
		err = errors.Join(err, g.lock.Close())
	}
	return err
}

// storeCommitted brings the database up to the log before a stop, because strake check reads the database alone. A leader without a majority
// has discarded its overlay, with what was committed in it.
func (g *Group) storeCommitted() {
	n := g.node.Load()
	if n == nil || n.ctx.Err() != nil || g.tables.health().Rebuild != "" || g.tables.open(g.identity()) != nil {
		return
	}
	ctx, cancel := context.WithTimeout(n.ctx, silentTicks*g.o.tick)
	defer cancel()
	g.tables.catchUp(ctx, n, n.view().state)
}

func (g *Group) identity() identity {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.id
}

// setIdentity changes the identity, durably.
func (g *Group) setIdentity(change func(*identity)) error {
	g.saveMu.Lock()
	defer g.saveMu.Unlock()
	id := g.identity()
	change(&id)
	if err := id.save(g.dir); err != nil {
		return err
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	g.id = id
	return nil
}

// Replicated is false for an MDS alone.
func (g *Group) Replicated() bool { return g.identity().ID != 0 }

// Name is this replica's.
func (g *Group) Name() string { return g.identity().Name }

// Secret is that of the Foundation, nil for an MDS alone.
func (g *Group) Secret() []byte { return g.identity().Secret }

func (g *Group) members() []member {
	if n := g.node.Load(); n != nil {
		return n.view().Members
	}
	return g.identity().Members
}

// Addresses are those of all members, none for an MDS alone.
func (g *Group) Addresses() []string { return addressesOf(g.members()) }

// Names are those of all members, none for an MDS alone.
func (g *Group) Names() (names []string) {
	for _, m := range g.members() {
		names = append(names, m.Name)
	}
	return names
}

// Device is this replica's tables, to be read. It may be closed at any time, and is nil then and for an MDS alone.
func (g *Group) Device() *boltdev.Device { return g.tables.device() }

// AwaitApplied returns Device once that has a committed transno. It gives up when the tables make no progress for some seconds.
func (g *Group) AwaitApplied(ctx context.Context, transno store.Transno) (*boltdev.Device, error) {
	var seen store.Transno
	for end := g.o.now() + silentTicks*g.o.tick; g.o.now() < end; {
		switch dev := g.Device(); {
		case dev == nil || dev.Err() != nil:
		case dev.Committed() >= transno:
			return dev, nil
		case dev.Committed() > seen:
			seen, end = dev.Committed(), g.o.now()+silentTicks*g.o.tick
		}
		if !sleep(ctx, g.o.tick/10) {
			return nil, ctx.Err()
		}
	}
	return nil, status.Errorf(status.Again, "the replica %s has not caught up: see lctl replica_status", g.Name())
}
