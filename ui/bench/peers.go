package bench

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/strakefs/strake/fs/wakeup"
	"github.com/strakefs/strake/internal/base/units"
	"github.com/strakefs/strake/ui/terminal"
)

// The columns of `peers` beside the loopback and the peers.
const (
	strakeTLS        = "strake"
	strakePlain      = "strake --insecure"
	strakeWriteback  = "strake -o writeback"
	strakeReplicated = "strake, replicated"
	inMemory         = "in-memory"
	bareDisk         = "disk"
)

// peersOptions are the flags and arguments of `strake bench peers`.
type peersOptions struct {
	common
	example
	randomWork
	items, dirs, files, records  int
	sharedFiles, treeEntries     int
	pause                        time.Duration
	only, restarts, secondMounts []string
	drop, plain, near, writeback bool
	replicated                   bool

	peers []peerMount
	rows  []peerRow // those that are wanted
}

// peerMount is a file system that the user has mounted.
type peerMount struct{ name, dir, secondDir, restart string }

// isMooseFS says whether the bars apply to a peer of this name. "moose" and "MooseFS-4" are both MooseFS.
func isMooseFS(name string) bool { return strings.HasPrefix(strings.ToLower(name), "moose") }

// entrant is a system in a column of `peers`.
type entrant struct {
	*system
	column  string
	restart func() error // nil where nobody knows how
}

// isOwnStrake says whether the entrant is a strake that the bench has started.
func (e entrant) isOwnStrake() bool { return e.name == processes }

// serversAndClients splits the processes of a system that has one for each mount. A given system has none.
func (s *system) serversAndClients() (servers, clients []*process) {
	at := max(len(s.list)-len(s.mnts), 0)
	return s.list[:at], s.list[at:]
}

func newPeers() *cobra.Command {
	o := &peersOptions{randomWork: usualRandomWork()}
	cmd := &cobra.Command{
		Use:   "peers [NAME=DIR]...",
		Short: "Compare strake with other file systems that are mounted on this machine",
		Long: `Starts strake (one MDS, two OSS and one or two clients, as processes over TLS), the same with --insecure, and go-fuse's loopback.
Runs the same work on these and in a new directory below each DIR, in turn. Prints median rates, the whole machine's CPU seconds, and
strake's ratio to each peer with its 95 % limits. The bars apply to a peer whose NAME begins with "moose". strake reads over TCP, as in
a cluster, and idle processors are kept awake for all systems. Needs root, /dev/fuse and setpriv. At the default sizes it takes half
an hour or more.

The group one-client has the rows create-N, mkdir-N, stat-N, read-N and unlink-N for N = 1 and 16 tasks; stream-write, stream-read,
rand-read, rand-write; small-create, small-read, small-unlink, ls; hard-write, easy-write.

The group sharing has share-handover, share-create, share-read, share-unlink and share-records. The group tree has tree-untar,
tree-read, tree-reread and tree-remove. A peer takes part in these two groups only if it has a --second-mount.

The group same-host has near-stream-read and near-rand-read, in which strake's client reads the OSTs' files directly.

--writeback adds two systems: strake over TLS, mounted with -o writeback, and an in-memory go-fuse file system, which runs the rows of
empty and small files.

--replicated adds strake over TLS with three replicas of the MDT and two copies of each file.`,
		Example: `  strake bench peers moosefs=/mnt/moose --second-mount moosefs=/mnt/moose2
  strake bench peers --only one-client moosefs=/mnt/moose glusterfs=/mnt/gluster
  strake bench peers --only 'small-*,create-16' --rounds 40 nfs=/mnt/nfs
  strake bench peers --writeback --only 'create-*,mkdir-*,small-create'`,
		RunE: func(cmd *cobra.Command, args []string) error {
			if err := errors.Join(o.namePeers(args), o.chooseRows(), atLeast1(map[string]int64{"rounds": int64(o.rounds)})); err != nil {
				return err
			}
			return o.run(cmd)
		},
	}
	f := cmd.Flags()
	o.common.flags(f)
	o.example.flags(f)
	f.StringSliceVar(&o.only, "only", nil, "`rows` or groups to measure, with commas between them; * stands for anything (default: all)")
	f.Var(countFlag(&o.items, 6000, manyTasks, mostItems), "items", "empty files, of all tasks together")
	f.Var(countFlag(&o.dirs, 6000, manyTasks, mostItems), "dirs", "directories, of all tasks together")
	f.Var(countFlag(&o.files, usualSmallFiles, 1, mostItems), "files", "small files")
	f.Var(countFlag(&o.records, 4000, 1, 1<<30), "records", "records of each task of hard-write; easy-write has as many bytes")
	f.Var(countFlag(&o.sharedFiles, 2000, 1, 1<<30), "shared-files", "files or records of each client in the sharing rows")
	f.Var(countFlag(&o.treeEntries, 12802, 1, 1<<22), "tree-entries", "files and directories of the tree")
	f.Var(sizeFlag(&o.readBytes, o.readBytes, StreamBlock, mostBytes), "size", "bytes of each of the two streamed files; those of rand-write have a quarter")
	f.Var(&o.limit, "time", "length of rand-read and of rand-write")
	f.Var(units.NewDurationFlag(&o.pause, time.Second), "pause", "time between two systems' turns, for the first to finish its background work")
	f.StringArrayVar(&o.secondMounts, "second-mount", nil, "`NAME=DIR` is a peer's directory as a second client shows it")
	f.StringArrayVar(&o.restarts, "restart", nil, "`NAME=COMMAND` restarts a peer's servers and mounts it anew, before stream-read")
	f.BoolVar(&o.drop, "drop-caches", true, "drop the clean caches of this whole host before each cold read")
	f.BoolVar(&o.plain, "plain", true, "measure strake with --insecure as well")
	f.BoolVar(&o.writeback, "writeback", false, "measure strake with -o writeback and an in-memory file system as well")
	f.BoolVar(&o.replicated, "replicated", false, "measure strake with three replicas of the MDT and two copies of each file as well")
	f.BoolVar(&o.near, "near-reads", false, "let strake's clients read the files of this host's OSTs directly in every row; the bars against MooseFS then do not apply")
	return cmd
}

func (o *peersOptions) namePeers(args []string) error {
	taken := []string{strakeTLS, strakePlain, loopback, bareDisk}
	if o.writeback {
		taken = append(taken, strakeWriteback, inMemory)
	}
	if o.replicated {
		taken = append(taken, strakeReplicated)
	}
	for _, arg := range args {
		name, dir, _ := strings.Cut(arg, "=")
		if name == "" || dir == "" {
			return fmt.Errorf("bench: a peer is NAME=DIR, such as moosefs=/mnt/moose (got %q)", arg)
		}
		if slices.Contains(taken, name) {
			return fmt.Errorf("bench: the name %s is taken", name)
		}
		taken, o.peers = append(taken, name), append(o.peers, peerMount{name: name, dir: dir})
	}
	return errors.Join(
		o.setOnPeers(o.restarts, "--restart takes NAME=COMMAND", func(p *peerMount, command string) { p.restart = command }),
		o.setOnPeers(o.secondMounts, "--second-mount takes NAME=DIR", func(p *peerMount, dir string) { p.secondDir = dir }))
}

// setOnPeers calls set for each NAME=VALUE of a flag.
func (o *peersOptions) setOnPeers(args []string, usage string, set func(p *peerMount, value string)) error {
	for _, arg := range args {
		name, value, _ := strings.Cut(arg, "=")
		at := slices.IndexFunc(o.peers, func(p peerMount) bool { return p.name == name })
		if at < 0 || value == "" {
			return fmt.Errorf("bench: %s with the name of a peer (got %q)", usage, arg)
		}
		set(&o.peers[at], value)
	}
	return nil
}

func (o *peersOptions) chooseRows() error {
	chosen := map[string]bool{}
	for _, pattern := range o.only {
		found := false
		for _, r := range peerRows() {
			if ok, _ := path.Match(pattern, r.name); ok || rowGroup(pattern) == r.group { // A malformed pattern matches no row.
				chosen[r.name], chosen[r.base], found = true, true, true
			}
		}
		if !found {
			return fmt.Errorf("bench: --only: no row is called %q; --help lists them", pattern)
		}
	}
	o.rows = slices.DeleteFunc(peerRows(), func(r peerRow) bool { return len(o.only) > 0 && !chosen[r.name] })
	return nil
}

func (o *peersOptions) wants(rows ...string) bool {
	return slices.ContainsFunc(o.rows, func(r peerRow) bool { return slices.Contains(rows, r.name) })
}

// twoMountRows names the wanted rows that need two mounts.
func (o *peersOptions) twoMountRows() (names []string) {
	for _, r := range o.rows {
		if r.group.needsTwoMounts() {
			names = append(names, r.name)
		}
	}
	return names
}

func (o *peersOptions) run(cmd *cobra.Command) error {
	if os.Geteuid() != 0 {
		return errors.New("bench: peers mounts file systems and drops caches: run it as root")
	}
	o.writeBytes = o.readBytes / 4
	ctx, out := context.WithValue(cmd.Context(), tlsKey{}, true), cmd.OutOrStdout()
	base, err := makeBase(o.dir)
	if err != nil {
		return err
	}
	awake, release := keepAwake(wakeup.Device)
	defer release()
	found := peerSamples{}
	field, err := o.start(ctx, base)
	if err == nil {
		err = o.measure(ctx, field, found, terminal.NewLine(out, cmd.ErrOrStderr()))
	}
	if err != nil {
		return errors.Join(err, dismiss(field, base))
	}
	r := o.report(found)
	r.Machine, r.Options = describe(ctx, base), flagValues(cmd)
	r.Conditions = append(r.Conditions, awake)
	err = o.publish(out, r, r.print, missedIf(len(r.Missed) > 0, "below the bar: %s", strings.Join(r.Missed, ", ")))
	return errors.Join(err, dismiss(field, base))
}

// dismiss stops what was started and removes what was made. A process that has died leaves the end of its log in the error.
func dismiss(field []entrant, base string) (err error) {
	for _, e := range field {
		for _, p := range e.list {
			err = errors.Join(err, p.ended())
		}
		err = errors.Join(err, e.close(false))
	}
	if slices.ContainsFunc(field, func(e entrant) bool { return slices.ContainsFunc(e.mnts, mounted) }) {
		return err // It names the mount.
	}
	return errors.Join(err, os.RemoveAll(base))
}

// start returns the entrants; with an error, those that have to be dismissed.
func (o *peersOptions) start(ctx context.Context, base string) ([]entrant, error) {
	var field []entrant
	mounts := o.peers
	if o.wants(streamWrite, streamRead) {
		mounts = append(slices.Clone(mounts), peerMount{name: bareDisk, dir: base})
	}
	for _, p := range mounts {
		s, err := startGiven([]string{p.dir})
		if err != nil {
			return field, fmt.Errorf("bench: cannot work in %s: %w", p.dir, rootCause(err))
		}
		e := entrant{system: s, column: p.name}
		if p.restart != "" {
			e.restart = func() error { return shell(ctx, p.restart) }
		}
		field = append(field, e)
		if p.secondDir != "" {
			s.mnts = append(s.mnts, filepath.Join(p.secondDir, filepath.Base(s.base)))
			if _, err := os.Stat(s.mnts[1]); err != nil {
				return field, fmt.Errorf("bench: --second-mount: %s does not show what was made in %s: %w", p.secondDir, p.dir, rootCause(err))
			}
		}
	}
	own, err := o.startOwn(ctx, base)
	return append(slices.DeleteFunc(own, func(e entrant) bool { return e.system == nil }), field...), err
}

func (o *peersOptions) startOwn(ctx context.Context, base string) (field []entrant, err error) {
	clients := 1
	if len(o.twoMountRows()) > 0 {
		clients = 2
	}
	wanted := map[string]bool{strakeTLS: true, strakePlain: o.plain, strakeWriteback: o.writeback, strakeReplicated: o.replicated}
	for i, column := range []string{strakeTLS, strakePlain, strakeWriteback, strakeReplicated} {
		if !wanted[column] {
			continue
		}
		d := deployment{clients: clients, replicated: column == strakeReplicated}
		if column == strakeWriteback {
			d.clientFlags = []string{"-o", "writeback"}
		}
		s, err := d.start(context.WithValue(ctx, tlsKey{}, column != strakePlain), filepath.Join(base, fmt.Sprint("strake", i)))
		if field = append(field, entrant{s, column, func() error { return s.restartAll(ctx) }}); err != nil {
			return field, err
		}
	}
	if len(o.twoMountRows()) == len(o.rows) {
		return field, nil // The loopback has one mount.
	}
	if o.writeback {
		s, err := startInMemory(ctx, filepath.Join(base, "memfs"))
		if field = append(field, entrant{system: s, column: inMemory}); err != nil {
			return field, err
		}
	}
	example, err := o.example.path(ctx, base)
	if err != nil {
		return field, err
	}
	s, err := startLoopback(filepath.Join(base, "loopback"), example)
	return append(field, entrant{s, loopback, s.remount}), err
}

// restartAll stops the clients and the servers of a deployment, and starts them again on the same data.
func (s *system) restartAll(ctx context.Context) error {
	was, servers := slices.Clone(s.list), len(s.list)-len(s.mnts)
	for i, p := range slices.Backward(was) {
		s.list = s.list[:i]
		if err := p.stop(); err != nil {
			return err
		}
	}
	for _, p := range was[:servers] {
		if err := s.start(p.name, nil, p.cmd.Args...); err != nil {
			return err
		}
		address := p.cmd.Args[slices.Index(p.cmd.Args, "--listen")+1]
		if err := await(ctx, p.name+" at "+address, s.list, func() bool { return listening(address) }); err != nil {
			return err
		}
	}
	for _, p := range s.list { // Only now: a server's start may need the others.
		if err := await(ctx, p.name+" to start", s.list, func() bool { return logged(p, "strake is up") }); err != nil {
			return err
		}
	}
	for i, p := range was[servers:] {
		if err := s.start(p.name, nil, p.cmd.Args...); err != nil {
			return err
		}
		if err := s.awaitMount(ctx, s.mnts[i]); err != nil {
			return err
		}
	}
	return nil
}
