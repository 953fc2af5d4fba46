package bench

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"path/filepath"
	"slices"
	"strconv"
	"sync/atomic"
	"time"

	"github.com/spf13/cobra"
	"golang.org/x/sys/unix"

	"github.com/strakefs/strake/fs/attr"
	"github.com/strakefs/strake/fs/fid"
	"github.com/strakefs/strake/fs/mdc"
	"github.com/strakefs/strake/fs/osc"
	"github.com/strakefs/strake/internal/base/units"
	"github.com/strakefs/strake/ui/terminal"
)

// scaleOptions are the flags of `strake bench scale`.
type scaleOptions struct {
	dir     string
	clients []int
	oss     int
	files   int
	length  time.Duration
	json    bool
}

func newScale() *cobra.Command {
	var o scaleOptions
	cmd := &cobra.Command{
		Use:   "scale",
		Short: "Run thousands of simulated clients against one MDS and 16 OSS",
		Long: `Starts one MDS and 16 OSS as processes, and connects more and more clients that speak the protocol without a kernel mount. At each
number of clients, all of them create, stat and unlink files in a directory of their own, then write and read 4 KiB on one OST, one request at a time.

Prints operations per second, latency percentiles and the servers' CPU time; their memory per client, lock and inode; and what follows on paper for
10,000 OSTs and 10^9 files, with the first wall. It takes about two minutes, and needs three file descriptors for each client.`,
		Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			o.clients = slices.Compact(slices.Sorted(slices.Values(o.clients)))
			if err := o.validate(); err != nil {
				return err
			}
			r := &scaleRun{scaleOptions: o, found: scaleReport{Experiment: "scale", OSS: o.oss}}
			end := terminal.NewLine(cmd.OutOrStdout(), cmd.ErrOrStderr()).Show(r.now.text)
			machine, err := trial{dir: o.dir}.run(cmd.Context(), func(s *system) error { return r.measure(cmd.Context(), s) })
			if end(); err != nil {
				return err
			}
			r.found.Machine = machine
			return output{json: o.json}.publish(cmd.OutOrStdout(), r.found, textOf(r.found), nil)
		},
	}
	f := cmd.Flags()
	f.StringVar(&o.dir, "dir", "", "directory on the disk to measure (default: a new one in the temporary directory)")
	f.IntSliceVar(&o.clients, "clients", []int{1, 10, 100, 1000, 2500, 5000}, "numbers of clients")
	f.IntVar(&o.oss, "oss", 16, "OSS processes, each with one OST")
	f.IntVar(&o.files, "files", 100_000, "files by which inodes and locks are weighed")
	f.Var(units.NewDurationFlag(&o.length, 3*time.Second), "time", "time for each operation at each number of clients")
	f.BoolVar(&o.json, "json", false, "print JSON instead of a table")
	return cmd
}

func (o scaleOptions) validate() error {
	if o.oss < 2 {
		return fmt.Errorf("bench: --oss is at least 2 (got %d)", o.oss)
	}
	var limit unix.Rlimit
	if need := 3*slices.Max(o.clients) + 100; unix.Getrlimit(unix.RLIMIT_NOFILE, &limit) == nil && need > 0 && limit.Cur < uint64(need) {
		return fmt.Errorf("bench: these clients need %d file descriptors, and %d are allowed: raise ulimit -n, or lower --clients", need, limit.Cur)
	}
	return atLeast1(map[string]int64{"clients": int64(o.clients[0]), "files": int64(o.files), "time": o.length.Milliseconds()})
}

// doing is what a long run is busy with, for a terminal's line.
type doing struct {
	what  atomic.Value // string
	count atomic.Int64
}

func (d *doing) begin(format string, args ...any) {
	d.what.Store(fmt.Sprintf(format, args...))
	d.count.Store(0)
}

func (d *doing) text() string {
	what, _ := d.what.Load().(string)
	if n := d.count.Load(); n > 0 {
		return fmt.Sprintf("%s: %d", what, n)
	}
	return what
}

// scaleRun is `strake bench scale` at work.
type scaleRun struct {
	scaleOptions
	now     doing
	servers []*process // the MDS first
	crowd   *crowd
	users   []*scaleUser
	idle    [2]footprint // of the MDS and of all OSS, before the first client
	found   scaleReport
}

func (r *scaleRun) measure(ctx context.Context, s *system) (err error) {
	r.now.begin("starting servers")
	for i := len(s.list) - 1; i < r.oss; i++ {
		if err := s.furtherOSS(ctx, i); err != nil {
			return err
		}
	}
	r.servers = s.list
	// All clients are of one node, so the limits of a node are lifted. Those of a server stay.
	for pattern, value := range map[string]string{"rpc.server.max_node_connections": "1048576", "rpc.server.max_node_memory_mb": "1048576",
		"*.*.max_node_exports": "65536"} {
		if err := setOnAll(ctx, r.servers, pattern, value); err != nil {
			return err
		}
	}
	if r.crowd, err = newCrowd(ctx, s); err != nil {
		return err
	}
	defer r.crowd.close()
	if r.idle, err = r.weigh(ctx); err != nil {
		return err
	}
	for _, count := range r.clients {
		if err := r.level(ctx, count); err != nil {
			return fmt.Errorf("%d clients: %w", count, err)
		}
	}
	r.crowd.close()
	return r.conclude(ctx)
}

// furtherOSS starts an OSS like the first one, and waits until it has registered.
func (s *system) furtherOSS(ctx context.Context, index int) error {
	args := slices.Clone(s.list[1].cmd.Args)
	args[slices.Index(args, "--data")+1] = filepath.Join(s.base, fmt.Sprintf("ost%d", index))
	ports, err := freePorts(2)
	if err != nil {
		return err
	}
	args[slices.Index(args, "--listen")+1], args[slices.Index(args, "--http")+1] = ports[0], ports[1]
	if err := s.start(fmt.Sprintf("oss%d", index), nil, args...); err != nil {
		return err
	}
	p := s.list[len(s.list)-1]
	return await(ctx, p.name+" to register", s.list, func() bool { return logged(p, ": registered") })
}

func (r *scaleRun) weigh(ctx context.Context) (f [2]footprint, err error) {
	if f[0], err = footprintOf(ctx, r.servers[:1]); err == nil {
		f[1], err = footprintOf(ctx, r.servers[1:])
	}
	return f, err
}

// conclude weighs inodes and locks, and does the sums.
func (r *scaleRun) conclude(ctx context.Context) (err error) {
	r.now.begin("weighing inodes and locks")
	r.found.Units, err = measureUnits(ctx, r.dir, r.files)
	var host unix.Sysinfo_t
	var connections int64
	if err := errors.Join(err, unix.Sysinfo(&host), figuresOf(ctx, r.servers[:1], map[string]*int64{"rpc.server.max_connections": &connections})); err != nil {
		return err
	}
	r.found.extrapolate(float64(host.Totalram)*float64(host.Unit), float64(connections))
	return nil
}

// level brings the clients to a number and runs every operation.
func (r *scaleRun) level(ctx context.Context, count int) error {
	r.now.begin("%d clients: connecting", count)
	began := time.Now()
	added, err := r.crowd.grow(ctx, count)
	if err != nil {
		return err
	}
	l := scaleLevel{Clients: count, JoinsPerSecond: float64(len(added)) / time.Since(began).Seconds()}
	users := make([]*scaleUser, len(added))
	for i, c := range added { // One client makes all folders: with commit on share each further one would wait for a commit.
		users[i] = &scaleUser{simClient: c}
		if users[i].folder, err = added[0].mkdir(ctx, fid.Root, "client"+strconv.Itoa(c.index)); err != nil {
			return err
		}
	}
	err = fanOut(ctx, len(users), joinsAtOnce, func(ctx context.Context, i int) error { return users[i].prepare(ctx, users[i].index%r.oss) })
	if err != nil {
		return err
	}
	r.users = append(r.users, users...)
	for _, op := range []scaleOp{{"create", (*scaleUser).create}, {"stat", (*scaleUser).stat}, {"unlink", (*scaleUser).unlink},
		{"write", (*scaleUser).write}, {"read", (*scaleUser).read}} {
		r.now.begin("%d clients: %s", count, op.name)
		found, err := r.load(ctx, op)
		if err != nil {
			return fmt.Errorf("%s: %w", op.name, err)
		}
		l.Operations = append(l.Operations, found)
	}
	at, err := r.weigh(ctx)
	l.MDSBytes, l.OSSBytes = at[0].residentBytes, at[1].residentBytes
	l.MDSBytesPerClient, l.OSSBytesPerClient = (l.MDSBytes-r.idle[0].residentBytes)/int64(count), (l.OSSBytes-r.idle[1].residentBytes)/int64(count)
	err = errors.Join(err, figuresOf(ctx, r.servers[:1], map[string]*int64{"mdt.*.evictions": &l.Evictions}),
		figuresOf(ctx, r.servers[1:], map[string]*int64{"obdfilter.*.evictions": &l.Evictions}))
	r.found.Levels = append(r.found.Levels, l)
	return err
}

// scaleOp is one kind of request.
type scaleOp struct {
	name string
	do   func(*scaleUser, context.Context) error
}

// load lets all clients repeat an operation until the time is over; unlink goes on until their files are gone. The commit of what they did counts in
// the CPU time, and not in the rate.
func (r *scaleRun) load(ctx context.Context, op scaleOp) (scaleFigures, error) {
	before, err := cpuOf(r.servers)
	if err != nil {
		return scaleFigures{}, err
	}
	micros, began := make([][]float64, len(r.users)), time.Now()
	err = fanOut(ctx, len(r.users), len(r.users), func(ctx context.Context, i int) error {
		for u, more := r.users[i], true; more; {
			sent := time.Now()
			if err := op.do(u, ctx); err != nil {
				return fmt.Errorf("client %d: %w", i, err)
			}
			micros[i] = append(micros[i], 1e6*time.Since(sent).Seconds())
			if more = time.Since(began) < r.length; op.name == "unlink" {
				more = u.files > 0
			}
		}
		return nil
	})
	elapsed := time.Since(began)
	if err == nil {
		err = r.users[0].commit(ctx)
	}
	after, failed := cpuOf(r.servers)
	all := slices.Concat(micros...)
	slices.Sort(all)
	n := float64(len(all))
	return scaleFigures{Operation: op.name, Count: len(all), PerSecond: n / elapsed.Seconds(), CPU: 1e6 * (after - before).Seconds() / n,
		P50: percentile(all, 0.5), P90: percentile(all, 0.9), P99: percentile(all, 0.99), Max: percentile(all, 1)}, errors.Join(err, failed)
}

// scaleUser is a client with what it works on.
type scaleUser struct {
	*simClient
	folder     fid.FID
	files      int // in the folder now
	block, got [4096]byte
}

func (u *scaleUser) prepare(ctx context.Context, ost int) error {
	copy(u.block[:], bytes.Repeat(u.uuid[:], len(u.block)/len(u.uuid)))
	if err := u.openObject(ctx, u.folder, ost); err != nil {
		return err
	}
	return u.write(ctx) // The OST makes the object's file now.
}

func (u *scaleUser) create(ctx context.Context) error {
	u.files++
	return u.mknod(ctx, u.folder, u.files-1, simBits)
}

func (u *scaleUser) stat(ctx context.Context) error {
	return u.lookup(ctx, u.folder, rand.IntN(u.files), 0)
}

func (u *scaleUser) unlink(ctx context.Context) error {
	u.files--
	return u.mdc.Unlink(ctx, &u.who, u.folder, simName(u.files), false, new(mdc.Unlinked))
}

func (u *scaleUser) write(ctx context.Context) error {
	u.block[0]++
	_, err := u.object.WriteThrough(ctx, u.block[:], 0, osc.Source{Mtime: attr.TimeOf(time.Now())})
	return err
}

func (u *scaleUser) read(ctx context.Context) error {
	n, err := u.object.ReadThrough(ctx, u.got[:], 0)
	if err == nil && !bytes.Equal(u.got[:n], u.block[:]) {
		err = errors.New("bench: what was read is not what was written last")
	}
	return err
}
