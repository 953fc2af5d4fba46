// Package suite runs the real binary: real processes, real FUSE mounts, real TCP. It holds no code of its own to link,
// only tests, and each says in its name the behaviour that it asks for.
//
// Words: a layout is how the roles are spread over processes (all, processes, addresses); a cluster is one running file
// system with its mount; a node is one process of it. Most tests share one cluster per layout and work in a folder of
// their own; a test that stops nodes, or needs other options, starts a cluster for itself.
//
// Environment:
//
//	STRAKE_SUITE_LAYOUTS  all,processes,addresses (default: all three for the judged tests, or one with -short; the first for the others)
//	STRAKE_SUITE_DIR      a folder to test in place of a mount: tests that need a cluster are then skipped
//	STRAKE_SUITE_REF      the folder of the reference file system (default: a temporary folder; ext4 or tmpfs)
//	STRAKE_SUITE_BIN      a built binary to use in place of building one
//	STRAKE_SUITE_OLD_BIN  a binary of the protocol version before, from which the rolling restart is to begin
//	STRAKE_SUITE_KEEP     a folder for the histories of calls that cannot be explained, and for the logs of nodes that hang
//	STRAKE_SUITE_SEED     seed of the random tests (default: the clock's; each prints the one it used)
//	STRAKE_SUITE_TLS      0: nodes run with --insecure; 1: all speak TLS (default: TLS, but for layout addresses)
//	STRAKE_SUITE_MDTS     the number of MDTs, in the layouts all, processes and addresses
//	STRAKE_SUITE_PLACE    with several MDTs, flags of lfs setdirstripe -D for the root: "-X -1" spreads all directories, "-c -1 -X -1" stripes them
//	STRAKE_SUITE_COPIES   2: files are mirrored by default, in layouts of several processes. Tests that count space or requests then fail
//	STRAKE_SUITE_MOUNT    options for every mount, such as writeback. Tests that count requests or locks may then fail
//	STRAKE_SUITE_POOLS    min: clusters of several processes run with minimalPools
//	STRAKE_TEST_FUSE_CPUS the processors that every mount sizes its readers by (default: see manyReaders)
//	STRAKE_SUITE_DEBIAN   a folder made by debootstrap, which the tests of packages copy in place of making one
//	STRAKE_SUITE_GUESTS   kernels of .ci/kernels with larger pages, for TestMixedPageSizes
//	STRAKE_SUITE_FAULTS   how many faults the torture makes (default 4, in a soak run 200)
//	STRAKE_SUITE_KINDS    their kinds, such as kill,hang-ost (default: all of machineRoom.kinds)
//	STRAKE_SUITE_FILES    how many files BenchmarkReplicaJoin copies (default 5,000,000)
//	STRAKE_SOAK           1: sizes as the field reports them, not the small ones that take seconds
//	CI                    true: a test fails, and is not skipped, where no mount can be made
package suite

import (
	"bufio"
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/strakefs/strake/internal/mountpoint"
	"github.com/strakefs/strake/internal/testkit/testport"
	"github.com/strakefs/strake/server/forgetfs"
	"golang.org/x/sys/unix"
)

const (
	layoutAll       = "all"
	layoutProcesses = "processes"
	layoutAddresses = "addresses"
	layoutCombined  = "combined" // for one test: mds,oss in one process
	layoutNetworks  = "networks" // processes, each server in a network of its own that can be cut off

	stopTimeout = 10 * time.Second // what a node has for leaving after SIGTERM
	sharedOSTs  = 4
)

// startTimeout is how long a node may take to start. Soak runs share their machine with others for hours.
var startTimeout = size(time.Minute, 4*time.Minute)

// soak says whether tests run at the sizes of the field's reports.
func soak() bool { return os.Getenv("STRAKE_SOAK") == "1" }

// size picks small by default and big in a soak run.
func size[T any](small, big T) T {
	if soak() {
		return big
	}
	return small
}

// clusterOptions says what cluster a test wants.
type clusterOptions struct {
	mdts    int               // number of MDTs, default STRAKE_SUITE_MDTS or 1; in layouts of several processes the further ones are nodes mds1, mds2, …
	osts    int               // number of OSTs, default 2; in layouts of several processes spread over two OSS
	servers int               // number of OSS in layout processes, each then a failure domain with one OST; default 2
	clients int               // number of client mounts, default 1; each further one is a process of its own
	mount   string            // value of -o, may be empty
	env     []string          // added to every node's environment
	ostData map[int]string    // folder for the data of an OST in place of one below base (only several processes)
	extra   map[string]string // flags added per node name, split at blanks
	// separate gives the clients networks of their own too, so that they can be cut off; bridges is how many networks each server has,
	// default 1 (layout networks).
	separate bool
	bridges  int
	spares   int    // further namespaces, for nodes that are added later (with separate)
	tls      bool   // TLS, whatever STRAKE_SUITE_TLS says
	insecure bool   // plain TCP, whatever STRAKE_SUITE_TLS says: for tests that speak to a server without a certificate
	binary   string // what the nodes run, default strakeBinary
	disks    bool   // the data folders lie on disks that can lose what was not flushed (only several processes)
	// empty starts no node, for a test that adds its own with add or addCommand. In layout networks it has spares namespaces.
	empty bool
	// group says that the test leaves several replicas of the MDT, which strake check does not take together. If the test fails,
	// the nodes' logs are kept.
	group bool
}

// cluster is one file system that runs in processes of its own.
type cluster struct {
	layout  string
	base    string // temporary folder: data, logs and the mount point
	mnt     string // the first mount, or STRAKE_SUITE_DIR
	plain   bool   // mnt is a plain folder, no node runs
	tls     bool   // its nodes have certificates
	tools   string // the binary whose lfs and lctl are run, default strakeBinary
	osts    int
	servers int                       // that run OSTs
	mgs     string                    // HOST:PORT of the MGS, empty in layout all
	nodes   []*node                   // in order of start: servers first, client last
	disks   map[string]*forgetfs.Disk // by node name and number of the folder: mds-0, oss0-0
	net     *network                  // of layout networks

	replicated bool // the MDT has several replicas
}

// node is one strake process, which may be stopped and started again with the same arguments.
type node struct {
	name string
	args []string
	env  []string
	log  string // file that gets stdout and stderr
	http string // address of its dashboard, empty for none
	mnt  string // its mount point, empty for a server
	data []string
	cmd  *exec.Cmd
	done chan struct{} // closed when the process has been waited for
	err  error         // result of the wait, valid when done is closed
	// pid is that of the last start, for goroutines that must not touch cmd.
	pid atomic.Int64
	// killed says that the process was ended without a warning, ever.
	killed bool
	// cluster is nil for a node that no cluster lists.
	cluster *cluster
}

var (
	buildOnce   sync.Once
	builtBinary string
	errBuild    error

	sharedMu sync.Mutex
	shared   = map[string]*cluster{} // guarded by sharedMu
	errShare = map[string]error{}    // guarded by sharedMu
)

func TestMain(m *testing.M) {
	if forgetfs.Helper() {
		return
	}
	if mode := os.Getenv("STRAKE_SUITE_HELPER"); mode != "" {
		os.Exit(helperMain(mode))
	}
	syscall.Umask(0o022)
	launcher()
	code := m.Run()
	sharedMu.Lock()
	for name, c := range shared {
		err := c.stop()
		if err == nil {
			err = c.check()
		}
		if err != nil {
			fmt.Fprintf(os.Stderr, "suite: stop of the shared cluster %q: %v\n%s", name, err, c.tails())
			code = 1
		}
		c.remove()
	}
	sharedMu.Unlock()
	if builtBinary != "" && os.Getenv("STRAKE_SUITE_BIN") == "" {
		os.RemoveAll(filepath.Dir(builtBinary))
	}
	os.Exit(code)
}

// moduleRoot is the folder of go.mod.
func moduleRoot() string {
	dir, err := os.Getwd()
	if err != nil {
		panic(err)
	}
	for {
		if _, err := os.Stat(filepath.Join(dir, "go.mod")); err == nil {
			return dir
		}
		if dir == filepath.Dir(dir) {
			panic("suite: no go.mod above the working folder")
		}
		dir = filepath.Dir(dir)
	}
}

// strakeBinary builds the strake binary once and returns its path.
func strakeBinary() (string, error) {
	buildOnce.Do(func() {
		if b := os.Getenv("STRAKE_SUITE_BIN"); b != "" {
			builtBinary = b
			return
		}
		dir, err := os.MkdirTemp("", "strake-suite-bin-")
		if err != nil {
			errBuild = err
			return
		}
		builtBinary = filepath.Join(dir, "strake")
		cmd := exec.Command("go", "build", "-o", builtBinary, ".")
		cmd.Dir = moduleRoot()
		if out, err := cmd.CombinedOutput(); err != nil {
			errBuild = fmt.Errorf("go build: %w\n%s", err, out)
		}
	})
	return builtBinary, errBuild
}

// needMount skips where no FUSE mount can be made. Under CI=true it fails there, so that a run without mounts is not green.
func needMount(t testing.TB) {
	t.Helper()
	giveUp := t.Skip
	if os.Getenv("CI") == "true" {
		giveUp = t.Fatal
	}
	if os.Getuid() != 0 {
		giveUp("needs root: FUSE mounts, several users, devices")
	}
	if _, err := os.Stat("/dev/fuse"); err != nil {
		giveUp("no /dev/fuse here")
	}
}

// layouts are the chosen ones; judged is false for tests that run in one layout only by default.
func layouts(judged bool) []string {
	if os.Getenv("STRAKE_SUITE_DIR") != "" {
		return []string{layoutAll}
	}
	list := []string{layoutAll, layoutProcesses, layoutAddresses}
	if env := os.Getenv("STRAKE_SUITE_LAYOUTS"); env != "" {
		list = strings.Split(env, ",")
	}
	if !judged && !soak() {
		list = list[:1]
	}
	return list
}

// judged runs f on the shared cluster of each layout. With -short the test's name chooses one, so that the judged tests together cover all.
func judged(t *testing.T, f func(t *testing.T, c *cluster)) {
	list := layouts(true)
	if testing.Short() && os.Getenv("STRAKE_SUITE_LAYOUTS") == "" {
		chosen := len(t.Name()) % len(list)
		list = list[chosen : chosen+1]
	}
	eachLayout(t, list, f)
}

// small runs f on the shared cluster of the first chosen layout (of each in a soak run).
func small(t *testing.T, f func(t *testing.T, c *cluster)) { eachLayout(t, layouts(false), f) }

func eachLayout(t *testing.T, list []string, f func(t *testing.T, c *cluster)) {
	t.Helper()
	for _, layout := range list {
		t.Run(layout, func(t *testing.T) {
			c := sharedCluster(t, layout)
			t.Cleanup(func() {
				if t.Failed() {
					t.Log(c.tails())
				}
			})
			f(t, c)
		})
	}
}

// sharedCluster starts the cluster that the tests of a layout share, at its first use.
func sharedCluster(t testing.TB, layout string) *cluster {
	t.Helper()
	if dir := os.Getenv("STRAKE_SUITE_DIR"); dir != "" {
		return plainCluster(layout, dir)
	}
	return share(t, layout, layout, clusterOptions{osts: sharedOSTs})
}

// share returns the cluster that tests share under a name, and starts it at its first use.
func share(t testing.TB, name, layout string, opts clusterOptions) *cluster {
	t.Helper()
	needMount(t)
	sharedMu.Lock()
	defer sharedMu.Unlock()
	if err := errShare[name]; err != nil {
		t.Fatalf("the shared cluster %s did not start: %v", name, err)
	}
	c := shared[name]
	if c == nil {
		var err error
		if c, err = startCluster(layout, opts); err != nil {
			errShare[name] = err
			t.Fatal(err)
		}
		shared[name] = c
	}
	if err := c.alive(); err != nil {
		t.Fatalf("the shared cluster %s: %v", name, err)
	}
	return c
}

// plainCluster lets a local directory stand in for a mount.
func plainCluster(layout, dir string) *cluster {
	return &cluster{layout: layout, mnt: dir, plain: true}
}

// only returns a view of some nodes, for the methods that look at all nodes of a cluster.
func only(nodes ...*node) *cluster { return &cluster{nodes: nodes} }

// newCluster starts a cluster for one test, which is stopped and checked at its end.
func newCluster(t testing.TB, layout string, opts clusterOptions) *cluster {
	t.Helper()
	needCluster(t)
	c, err := startCluster(layout, opts)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := c.stop(); err != nil {
			t.Errorf("stop: %v", err)
		} else if !opts.group {
			if err := c.check(); err != nil {
				t.Error(err)
			}
		}
		if t.Failed() {
			t.Log(c.tails())
		}
		if opts.group {
			c.keepLogs(t)
			os.Remove(c.savedConfig()) // A later cluster may get the same address.
		}
		c.remove()
	})
	return c
}

// keepLogs saves the nodes' logs if the test has failed.
func (c *cluster) keepLogs(t testing.TB) {
	if !t.Failed() {
		return
	}
	for _, n := range c.nodes {
		log, _ := os.ReadFile(n.log) // A node that was never started has none.
		keepFailure(t, n.name, log)
	}
}

// savedConfig is the file in which the clients keep the configuration.
func (c *cluster) savedConfig() string {
	return "/var/lib/strake/" + strings.ReplaceAll(c.mgs, ":", "_") + "-strake.config"
}

// needCluster skips a test that means nothing on a plain folder.
func needCluster(t testing.TB) {
	t.Helper()
	if os.Getenv("STRAKE_SUITE_DIR") != "" {
		t.Skip("needs a cluster, and STRAKE_SUITE_DIR names a plain folder")
	}
	needMount(t)
}

// real skips the test on a plain folder.
func (c *cluster) real(t testing.TB) {
	t.Helper()
	if c.plain {
		t.Skip("needs a cluster, and STRAKE_SUITE_DIR names a plain folder")
	}
}

func startCluster(layout string, opts clusterOptions) (*cluster, error) {
	bin, err := strakeBinary()
	if err != nil {
		return nil, err
	}
	if opts.binary != "" {
		bin = opts.binary
	}
	base, err := os.MkdirTemp("", "strake-suite-")
	if err != nil {
		return nil, err
	}
	if err := os.Chmod(base, 0o755); err != nil { // other users must reach the mount
		return nil, err
	}
	c := &cluster{layout: layout, base: base, mnt: filepath.Join(base, "mnt"), osts: max(opts.osts, opts.servers), servers: max(opts.servers, 2)}
	if opts.empty {
		if layout == layoutNetworks {
			c.net, err = newNetwork(opts.spares, 1)
		}
		if err != nil {
			c.remove()
			return nil, err
		}
		return c, nil
	}
	if c.osts == 0 {
		c.osts = 2
	}
	if err := os.Mkdir(c.mnt, 0o755); err != nil {
		return nil, err
	}
	opts.clients = max(opts.clients, 1)
	if opts.mdts == 0 && opts.binary == "" {
		opts.mdts, _ = strconv.Atoi(os.Getenv("STRAKE_SUITE_MDTS"))
	}
	switch layout {
	case layoutAll:
		err = c.addAll(bin, opts)
	case layoutProcesses:
		err = c.addProcesses(bin, opts, [3]string{"127.0.0.1", "127.0.0.1", "127.0.0.1"})
	case layoutAddresses:
		err = c.addProcesses(bin, opts, [3]string{"127.0.0.2", "127.0.0.3", "127.0.0.4"})
	case layoutNetworks:
		spaces := 3
		if opts.separate {
			spaces += opts.clients + opts.spares
		}
		if c.net, err = newNetwork(spaces, max(opts.bridges, 1)); err == nil {
			err = c.addProcesses(bin, opts, c.net.hosts())
		}
	case layoutCombined:
		err = c.addCombined(bin, opts)
	default:
		err = fmt.Errorf("suite: no layout %q: all, processes or addresses", layout)
	}
	if err == nil {
		err = c.addClients(bin, opts)
	}
	if err == nil {
		err = c.startAll()
	}
	if err == nil && opts.mdts > 1 {
		err = c.placeAsAsked(bin)
	}
	if err != nil {
		err = fmt.Errorf("layout %s: %w\n%s", layout, err, c.tails())
		_ = c.stop()
		c.remove()
		return nil, err
	}
	return c, nil
}

func (c *cluster) addAll(bin string, opts clusterOptions) error {
	web, err := freePort("127.0.0.1")
	if err != nil {
		return err
	}
	data := filepath.Join(c.base, "data")
	args := []string{bin, "--role=all", "--data", data, "--mount", c.mnt, "--http", web,
		"--osts", strconv.Itoa(c.osts), "--log-level", "info"}
	if opts.mdts > 1 {
		args = append(args, "--mdts", strconv.Itoa(opts.mdts))
	}
	if opts.clients > 1 { // others join by TCP
		if c.mgs, err = freePort("127.0.0.1"); err != nil {
			return err
		}
		args = append(args, "--listen", c.mgs, "--insecure")
	}
	c.add("all", web, opts, args, data)
	c.nodes[len(c.nodes)-1].mnt = c.mnt
	return nil
}

// addClients describes the clients beside the servers: client, client1, … with the mounts mnt, mnt1, …; in layout all
// the first mount is the one of that process.
func (c *cluster) addClients(bin string, opts clusterOptions) error {
	for i := range opts.clients {
		if i == 0 && c.layout == layoutAll {
			continue
		}
		name, dir, web := "client", c.mnt, ""
		args := []string{bin, "--role=client", "--mgs", c.mgs, "--insecure", "--log-level", "info"}
		if i > 0 {
			name, dir = fmt.Sprintf("client%d", i), fmt.Sprintf("%s%d", c.mnt, i)
			if err := os.Mkdir(dir, 0o755); err != nil {
				return err
			}
		}
		if opts.clients > 1 {
			var err error
			if web, err = freePort("127.0.0.1"); err != nil {
				return err
			}
			args = append(args, "--http", web)
		}
		c.add(name, web, opts, append(args, "--mount", dir))
		c.nodes[len(c.nodes)-1].mnt = dir
	}
	return nil
}

// addProcesses describes one MDS, two OSS and one client; hosts are the addresses of the servers.
func (c *cluster) addProcesses(bin string, opts clusterOptions, hosts [3]string) error {
	listen, web := make([]string, 1+c.servers), make([]string, 1+c.servers)
	for i := range listen {
		host := hosts[min(i, len(hosts)-1)]
		var err error
		if c.net != nil {
			listen[i] = net.JoinHostPort(host, "9880") // a network of its own: every port is free
		} else if listen[i], err = freePort(host); err != nil {
			return err
		}
		if web[i], err = freePort("127.0.0.1"); err != nil {
			return err
		}
	}
	if c.mgs = listen[0]; c.net != nil {
		c.mgs = c.net.mgs()
	}
	common := []string{"--insecure", "--log-level", "info"}
	mdt, err := c.dataFolder("mds-0", "mdt", opts)
	if err != nil {
		return err
	}
	c.add("mds", web[0], opts, slices.Concat([]string{bin, "--role=mds", "--data", mdt, "--listen", listen[0],
		"--http", web[0]}, common), mdt)
	for i := range c.servers {
		args := []string{bin, "--role=oss", "--mgs", c.mgs, "--listen", listen[i+1], "--http", web[i+1]}
		if opts.servers > 0 {
			args = append(args, "--failure-domain", fmt.Sprint("oss", i))
		}
		var folders []string
		for ost := range c.osts {
			if c.owner(ost) != i {
				continue
			}
			dir := opts.ostData[ost]
			if dir == "" {
				var err error
				disk := fmt.Sprintf("oss%d-%d", i, len(folders))
				if dir, err = c.dataFolder(disk, fmt.Sprintf("ost%d", ost), opts); err != nil {
					return err
				}
			}
			folders = append(folders, dir)
			args = append(args, "--data", dir)
		}
		c.add(fmt.Sprintf("oss%d", i), web[i+1], opts, slices.Concat(args, common), folders...)
	}
	for index := 1; index < opts.mdts && c.net == nil; index++ {
		if _, err := c.addMDS(bin, index, opts); err != nil {
			return err
		}
	}
	return nil
}

// addCombined describes one process that is mds and oss on one base folder, and a client.
func (c *cluster) addCombined(bin string, opts clusterOptions) error {
	listen, err := freePort("127.0.0.1")
	if err != nil {
		return err
	}
	web, err := freePort("127.0.0.1")
	if err != nil {
		return err
	}
	c.mgs = listen
	data := filepath.Join(c.base, "data")
	c.add("mds", web, opts, []string{bin, "--role=mds,oss", "--data", data, "--osts", strconv.Itoa(c.osts), "--listen", listen,
		"--http", web, "--insecure"}, data)
	return nil
}

func (c *cluster) add(name, web string, opts clusterOptions, args []string, data ...string) {
	opts.mount = strings.Trim(os.Getenv("STRAKE_SUITE_MOUNT")+","+opts.mount, ",") // The test's own options win.
	if opts.mount != "" && (name == "all" || strings.HasPrefix(name, "client")) {
		args = append(args, "-o", opts.mount)
	}
	if copies := os.Getenv("STRAKE_SUITE_COPIES"); copies != "" && name == "mds" {
		args = append(args, "--copies", copies)
	} else if copies != "" && strings.HasPrefix(name, "oss") {
		args = append(args, "--failure-domain", name)
	}
	args = append(args, strings.Fields(opts.extra[name])...)
	if i := slices.Index(args, "--insecure"); i >= 0 && c.wantsTLS(opts) {
		c.tls = true
		args = slices.Replace(args, i, i+1, append(c.trust(), "--node-name", name)...)
	} else if i >= 0 && c.net != nil {
		args[i] = "--insecure=any" // the addresses are no loopback ones
	}
	if c.net != nil && len(c.nodes) < c.net.count {
		args = append(c.net.enter(len(c.nodes)), args...)
	}
	var defaults []string
	if c.manyReaders(name) {
		defaults = []string{"STRAKE_TEST_FUSE_CPUS=16"}
	}
	if c.layout != layoutAddresses && name != "all" && name != "client" { // Many clusters share the processors, which waiting awake would take.
		defaults = append(defaults, "STRAKE_WAKEUP_LATENCY=off")
	}
	c.nodes = append(c.nodes, &node{
		cluster: c, name: name, args: args, http: web, data: data,
		env: slices.Concat(defaults, os.Environ(), opts.env),
		log: filepath.Join(c.base, name+".log"),
	})
}

// newNode describes a process that runs a command as it is given, and logs into dir. Unless a cluster lists it, the test must stop it.
func newNode(name, dir string, args ...string) *node {
	return &node{name: name, args: args, env: os.Environ(), log: filepath.Join(dir, name+".log")}
}

// addCommand describes a node that gets none of the flags and variables of add, for a test of what a user types.
func (c *cluster) addCommand(name string, args ...string) *node {
	n := newNode(name, c.base, args...)
	n.cluster = c
	c.nodes = append(c.nodes, n)
	return n
}

// wantsTLS says whether the nodes join with tokens and speak TLS, as in production. Layout addresses is the default's one exception, since
// plain TCP has paths of its own, such as sendfile(2).
func (c *cluster) wantsTLS(opts clusterOptions) bool {
	env := os.Getenv("STRAKE_SUITE_TLS")
	return opts.tls || !opts.insecure && (env == "1" || env != "0" && c.layout != layoutAddresses)
}

// manyReaders says whether a node's mount reads /dev/fuse as on a host with 16 processors. The second and the fourth client do, and the only
// one of layout addresses. So a small test machine runs both kinds of reader in every test of several mounts, and in every judged one.
func (c *cluster) manyReaders(name string) bool {
	return name == "client1" || name == "client3" || name == "client" && c.layout == layoutAddresses
}

// startAll starts the nodes in order and waits until every OST has registered and the mount is there.
func (c *cluster) startAll() error {
	for _, n := range c.nodes {
		if strings.HasPrefix(n.name, "client") {
			if err := c.waitRegistered(); err != nil {
				return err
			}
		}
		if err := c.inviteFurtherMDS(n); err != nil {
			return err
		}
		if err := n.start(); err != nil {
			return err
		}
		if n.name == "mds" || n.name == "all" && c.mgs != "" {
			if err := n.waitListen(c.mgs); err != nil {
				return err
			}
			if err := c.makeToken(n); err != nil {
				return err
			}
			if err := c.shrinkPools(n); err != nil {
				return err
			}
		}
		if strings.HasPrefix(n.name, "oss") {
			if err := n.waitTargets(); err != nil {
				return err
			}
		}
	}
	if err := c.waitRegistered(); err != nil {
		return err
	}
	return c.waitMounted()
}

func (c *cluster) waitRegistered() error {
	return poll(startTimeout, func() error {
		if err := c.alive(); err != nil {
			return err
		}
		var all bytes.Buffer
		for _, n := range c.nodes {
			all.Write(n.lastRun())
		}
		for i := range c.osts {
			if !regexp.MustCompile(fmt.Sprintf(`-OST%04x: registered`, i)).Match(all.Bytes()) {
				return retry("OST%04x has not registered", i)
			}
		}
		return nil
	})
}

func (c *cluster) waitMounted() error {
	return poll(startTimeout, func() error {
		if err := c.alive(); err != nil {
			return err
		}
		for _, n := range c.nodes {
			if n.mnt != "" && n.cmd != nil && !isMounted(n.mnt) {
				return retry("nothing is mounted on %s", n.mnt)
			}
		}
		return nil
	})
}

// alive says which node has ended that should run.
func (c *cluster) alive() error {
	for _, n := range c.nodes {
		if n.cmd == nil {
			continue
		}
		select {
		case <-n.done:
			return fmt.Errorf("node %s has ended: %v", n.name, n.err)
		default:
		}
	}
	return nil
}

// stop sends SIGTERM to each node, client first, and checks that it leaves in time with status 0 and that the mount is
// gone. Whatever is left is then removed by force.
func (c *cluster) stop() error {
	var errs []error
	for _, n := range slices.Backward(c.nodes) {
		if err := n.leave(); err != nil {
			errs = append(errs, err)
		}
		if n.mnt != "" && isMounted(n.mnt) {
			errs = append(errs, fmt.Errorf("%s is still mounted after %s left", n.mnt, n.name))
			_ = unix.Unmount(n.mnt, unix.MNT_DETACH)
		}
	}
	return errors.Join(errs...)
}

// staleSize is what is left when a client and the MDT are lost together: what the client had written since the last fsync may be on
// the OSTs, and the MDT has lost that somebody wrote.
const staleSize = "size-on-mdt "

// check lets strake check look at the folders of the targets, which have stopped: whatever tests have done, it finds nothing. After
// processes were killed, or disks have lost something, sizes may be stale; they are mended then.
func (c *cluster) check() error {
	out, err := c.inspect()
	if err == nil {
		return nil
	}
	stale := cmdStatus(err) == 1 && (len(c.disks) > 0 || slices.ContainsFunc(c.nodes, func(n *node) bool { return n.killed }))
	for line := range strings.Lines(out) {
		if strings.Contains(line, " targets: ") {
			break // The summary: what follows is no finding.
		}
		stale = stale && strings.HasPrefix(line, staleSize)
	}
	if !stale {
		return fmt.Errorf("strake check: %w\n%s", err, out)
	}
	if c.replicated { // One stopped replica cannot be repaired.
		return nil
	}
	if mended, err := c.inspect("--repair"); cmdStatus(err) != 2 {
		return fmt.Errorf("strake check --repair: %w\n%s", err, mended)
	}
	if out, err := c.inspect(); err != nil {
		return fmt.Errorf("strake check after a repair: %w\n%s", err, out)
	}
	return nil
}

// inspect runs strake check on the folders of the targets and returns what it says.
func (c *cluster) inspect(flags ...string) (string, error) {
	bin, err := strakeBinary()
	if err != nil {
		return "", err
	}
	args := []string{bin, "check"}
	for _, n := range c.nodes {
		for _, dir := range n.data {
			args = append(args, "--data", dir)
		}
	}
	if len(args) == 2 {
		return "", nil
	}
	return output("", append(args, flags...)...)
}

// restart starts a stopped cluster again.
func (c *cluster) restart(t testing.TB) {
	t.Helper()
	if err := c.startAll(); err != nil {
		t.Fatalf("start again: %v", err)
	}
}

// dataFolder is where a target keeps its data: below base, or on a disk that is named disk.
func (c *cluster) dataFolder(disk, name string, opts clusterOptions) (string, error) {
	if !opts.disks {
		return filepath.Join(c.base, name), nil
	}
	log, err := os.Create(filepath.Join(c.base, disk+".log"))
	if err != nil {
		return "", err
	}
	defer log.Close()
	d, err := forgetfs.Start(filepath.Join(c.base, "backing-"+name), filepath.Join(c.base, "disk-"+name), log)
	if err != nil {
		return "", err
	}
	if c.disks == nil {
		c.disks = map[string]*forgetfs.Disk{}
	}
	c.disks[disk] = d
	return filepath.Join(d.Dir, "data"), nil
}

func (c *cluster) remove() {
	for name, d := range c.disks {
		if err := d.Close(); err != nil {
			fmt.Fprintf(os.Stderr, "suite: disk %s: %v\n", name, err)
		}
	}
	if c.net != nil {
		c.net.remove()
	}
	for _, dir := range c.dirs() {
		for isMounted(dir) {
			if unix.Unmount(dir, unix.MNT_DETACH) != nil {
				return // never walk into a live mount
			}
		}
	}
	os.RemoveAll(c.base)
}

// dirs are the mount points, in the order of the clients.
func (c *cluster) dirs() []string {
	var list []string
	for _, n := range c.nodes {
		if n.mnt != "" {
			list = append(list, n.mnt)
		}
	}
	return list
}

// node finds a node by name: all, mds, oss0, oss1, client, client1, …
func (c *cluster) node(t testing.TB, name string) *node {
	t.Helper()
	for _, n := range c.nodes {
		if n.name == name {
			return n
		}
	}
	t.Fatalf("no node %s in layout %s", name, c.layout)
	return nil
}

// server is the node that serves an OST.
func (c *cluster) server(t testing.TB, ost int) *node {
	t.Helper()
	if c.layout == layoutAll {
		return c.node(t, "all")
	}
	return c.node(t, fmt.Sprintf("oss%d", c.owner(ost)))
}

// owner is the number of the OSS that serves an OST: indices are given in the order of registration, and the first OSS
// registers all of its own before the second one starts.
func (c *cluster) owner(ost int) int { return ost * max(c.servers, 2) / c.osts }

// troubleLine matches the earlier lines of a log that tails shows too, and routineLine those of them that any stop of a server causes.
var (
	troubleLine = regexp.MustCompile(`"level":"(WARN|ERROR)"`)
	routineLine = regexp.MustCompile(`trying again|OST is down`)
)

// tails returns the last lines of every node's log.
func (c *cluster) tails() string {
	var b strings.Builder
	for _, n := range c.nodes {
		text, err := os.ReadFile(n.log)
		if err != nil {
			continue
		}
		lines := strings.Split(strings.TrimRight(string(text), "\n"), "\n")
		fmt.Fprintf(&b, "--- %s: %s\n", n.name, strings.Join(n.args[1:], " "))
		last := max(0, len(lines)-20)
		troubles := slices.DeleteFunc(slices.Clone(lines[:last]), func(l string) bool { return !troubleLine.MatchString(l) || routineLine.MatchString(l) })
		for _, l := range slices.Concat(troubles[max(0, len(troubles)-20):], lines[last:]) {
			fmt.Fprintf(&b, "    %.400s\n", l)
		}
	}
	return b.String()
}

// stored is how many bytes the data folders of the servers hold on the disk.
func (c *cluster) stored(t testing.TB) int64 {
	t.Helper()
	var sum int64
	for _, n := range c.nodes {
		for _, dir := range n.data {
			_ = filepath.WalkDir(dir, func(path string, _ os.DirEntry, err error) error {
				var st unix.Stat_t
				if err == nil && unix.Lstat(path, &st) == nil {
					sum += st.Blocks * 512
				}
				return nil
			})
		}
	}
	return sum
}

// resident is the memory of all nodes in bytes.
func (c *cluster) resident(t testing.TB) int64 {
	t.Helper()
	var pages, sum int64
	for _, n := range c.nodes {
		text, err := os.ReadFile(fmt.Sprintf("/proc/%d/statm", n.workerPID()))
		if err != nil {
			t.Fatalf("memory of %s: %v", n.name, err)
		}
		if _, err := fmt.Sscanf(strings.Fields(string(text))[1], "%d", &pages); err != nil {
			t.Fatal(err)
		}
		sum += pages * int64(os.Getpagesize())
	}
	return sum
}

// lfs runs `strake lfs args…` and returns its output; a failure ends the test.
func (c *cluster) lfs(t testing.TB, args ...string) string {
	t.Helper()
	c.real(t)
	return run(t, "", append([]string{c.toolBinary(t), "lfs"}, args...)...)
}

// toolBinary is the binary that lfs and lctl are run from.
func (c *cluster) toolBinary(t testing.TB) string {
	t.Helper()
	if c.tools != "" {
		return c.tools
	}
	bin, err := strakeBinary()
	must(t, err)
	return bin
}

// setstripe makes a file with a layout; on a plain folder it only makes the file.
func (c *cluster) setstripe(t testing.TB, path string, count int, stripe string) {
	t.Helper()
	if c.plain {
		must(t, os.WriteFile(path, nil, 0o644))
		return
	}
	c.lfs(t, "setstripe", "-c", strconv.Itoa(count), "-S", stripe, path)
}

func (n *node) start() error {
	f, err := os.OpenFile(n.log, os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o644)
	if err != nil {
		return err
	}
	defer f.Close()
	fmt.Fprintln(f, runMark)
	n.unblock() // Or the dead mount would be taken for the new one.
	cmd, err := launch(n.args, n.env, n.log)
	if err != nil {
		return fmt.Errorf("start %s: %w", n.name, err)
	}
	done := make(chan struct{})
	n.cmd, n.done = cmd, done
	n.pid.Store(int64(cmd.Process.Pid))
	go func() {
		n.err = cmd.Wait()
		if cmd.ProcessState.ExitCode() >= 0 { // What a killed client leaves is for its test to look at.
			n.unblock()
		}
		close(done)
	}()
	return nil
}

// unblock removes the dead mount that the node has left, as umount would.
func (n *node) unblock() {
	if n.mnt != "" && mountpoint.Blocked(n.mnt) {
		_ = unix.Unmount(n.mnt, unix.MNT_DETACH)
	}
}

const runMark = "=== start"

// lastRun is what the node has logged since its last start.
func (n *node) lastRun() []byte {
	text, _ := os.ReadFile(n.log)
	if i := bytes.LastIndex(text, []byte(runMark)); i >= 0 {
		text = text[i:]
	}
	return text
}

// waitListen waits until something accepts connections at addr.
// waitListen waits until the node listens at the first of the addresses.
func (n *node) waitListen(addrs string) error {
	addr, _, _ := strings.Cut(addrs, ",")
	return poll(startTimeout, func() error {
		select {
		case <-n.done:
			return fmt.Errorf("node %s has ended: %v", n.name, n.err)
		default:
		}
		conn, err := net.DialTimeout("tcp", addr, time.Second)
		if err != nil {
			return retry("%s does not listen: %v", n.name, err)
		}
		return conn.Close()
	})
}

// stop sends sig and waits for the end: status 0 is asked for unless sig is SIGKILL.
func (n *node) stop(sig syscall.Signal, limit time.Duration) error {
	if n.cmd == nil {
		return nil
	}
	cmd := n.cmd
	n.cmd = nil
	select {
	case <-n.done:
		return fmt.Errorf("%s had ended before it was stopped: %v", n.name, n.err)
	default:
	}
	if sig == syscall.SIGCONT { // See signal.
		_ = syscall.Kill(workerOf(cmd.Process.Pid), sig)
	} else {
		_ = cmd.Process.Signal(sig)
	}
	select {
	case <-n.done:
	case <-time.After(limit):
		_ = cmd.Process.Signal(syscall.SIGQUIT) // leaves the goroutines' stacks in the log
		select {
		case <-n.done:
		case <-time.After(2 * time.Second):
			_ = cmd.Process.Kill()
			<-n.done
		}
		return fmt.Errorf("%s did not leave within %v of %v", n.name, limit, sig)
	}
	if sig != syscall.SIGKILL && n.err != nil {
		return fmt.Errorf("%s after %v: %w", n.name, sig, n.err)
	}
	return nil
}

// terminate stops the node in order.
func (n *node) terminate(t testing.TB) {
	t.Helper()
	must(t, n.leave())
}

// leave stops the node by SIGTERM. If a server has gone first, a client may not know that its last changes are committed, and then ends with
// status 1. Whether it knows depends on timing, so that status is accepted.
func (n *node) leave() error {
	err := n.stop(syscall.SIGTERM, stopTimeout)
	if err == nil || n.cluster == nil || cmdStatus(n.err) != 1 {
		return err
	}
	_, message, _ := strings.Cut(string(n.lastRun()), "strake: stop: ")
	unconfirmed := strings.Contains(message, "may not be on") && !strings.Contains(message, "not written")
	serverGone := slices.ContainsFunc(n.cluster.nodes, func(other *node) bool {
		return other != n && other.cmd == nil && slices.Contains(other.args, "--data")
	})
	if unconfirmed && serverGone {
		return nil
	}
	return err
}

// kill ends the node at once.
func (n *node) kill(t testing.TB) {
	t.Helper()
	n.killed = true
	must(t, n.stop(syscall.SIGKILL, stopTimeout))
}

// again starts a stopped node with the same arguments and waits until its targets have registered.
func (n *node) again(t testing.TB) {
	t.Helper()
	must(t, n.start())
	if strings.HasPrefix(n.name, "oss") {
		must(t, n.waitTargets())
	}
}

// waitTargets waits until the targets of an OSS have registered.
func (n *node) waitTargets() error {
	return poll(startTimeout, func() error {
		select {
		case <-n.done:
			return fmt.Errorf("node %s has ended: %v", n.name, n.err)
		default:
		}
		if bytes.Count(n.lastRun(), []byte(": registered")) < len(n.data) {
			return retry("%s has not registered all its targets", n.name)
		}
		return nil
	})
}

// retryError tells poll to try again.
type retryError struct{ error }

func retry(format string, args ...any) error { return retryError{fmt.Errorf(format, args...)} }

// poll calls f until it returns nil, an error that is no retry, or the limit is over.
func poll(limit time.Duration, f func() error) error {
	began := time.Now()
	deadline := began.Add(limit)
	for {
		err := f()
		var again retryError
		if err == nil || !errors.As(err, &again) {
			return err
		}
		if time.Now().After(deadline) {
			return fmt.Errorf("after %v: %w", limit, again.error)
		}
		// Many conditions start a process, so a long wait would keep a processor busy.
		time.Sleep(min(max(time.Since(began)/8, 10*time.Millisecond), 250*time.Millisecond))
	}
}

// isMounted says whether a file system is mounted on dir, without touching it.
func isMounted(dir string) bool {
	f, err := os.Open("/proc/self/mountinfo")
	if err != nil {
		return false
	}
	defer f.Close()
	for s := bufio.NewScanner(f); s.Scan(); {
		if fields := strings.Fields(s.Text()); len(fields) > 4 && fields[4] == dir {
			return true
		}
	}
	return false
}

// freePort returns an address of host that nobody listens on.
func freePort(host string) (string, error) { return testport.Reserve(host) }

// within fails the test when f has not returned in time. f goes on; it must not use t.
func within(t testing.TB, limit time.Duration, what string, f func() error) {
	t.Helper()
	done := make(chan error, 1)
	go func() { done <- f() }()
	select {
	case err := <-done:
		if err != nil {
			t.Fatalf("%s: %v", what, err)
		}
	case <-time.After(limit):
		t.Fatalf("%s: not done within %v", what, limit)
	}
}

// output runs a command in dir (empty: here) with a limit of ten minutes, or an hour in a soak run, and returns its output and error.
func output(dir string, args ...string) (string, error) {
	ctx, cancel := context.WithTimeout(context.Background(), size(10*time.Minute, time.Hour))
	defer cancel()
	cmd := exec.CommandContext(ctx, args[0], args[1:]...)
	cmd.Dir = dir
	cmd.WaitDelay = 5 * time.Second
	out, err := cmd.CombinedOutput()
	return string(out), err
}

// cmdStatus is the exit status of a command that has run.
func cmdStatus(err error) int {
	var exit *exec.ExitError
	if errors.As(err, &exit) {
		return exit.ExitCode()
	}
	return 0
}

// run runs a command in dir and returns its output; a failure ends the test.
func run(t testing.TB, dir string, args ...string) string {
	t.Helper()
	out, err := output(dir, args...)
	if err != nil {
		if len(out) > 4000 {
			out = out[:2000] + "\n…\n" + out[len(out)-2000:]
		}
		t.Fatalf("%s (in %s): %v\n%s", strings.Join(args, " "), dir, err, out)
	}
	return out
}

// shell runs a script with sh -eu in dir.
func shell(t testing.TB, dir, script string) string {
	t.Helper()
	return run(t, dir, "sh", "-euc", script)
}

// need skips the test where a tool is missing.
func need(t testing.TB, tools ...string) {
	t.Helper()
	for _, tool := range tools {
		if _, err := exec.LookPath(tool); err != nil {
			t.Skipf("needs the tool %s", tool)
		}
	}
}

// must ends the test on an error.
func must(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// is compares an errno.
func is(t testing.TB, what string, got error, want ...error) {
	t.Helper()
	for _, w := range want {
		if errors.Is(got, w) || (got == nil && w == nil) {
			return
		}
	}
	t.Errorf("%s: got %v, want %v", what, got, want)
}

// folder makes a folder for one test on the mount and removes it at the end.
func (c *cluster) folder(t testing.TB) string {
	t.Helper()
	name, _, _ := strings.Cut(t.Name(), "/")
	dir, err := os.MkdirTemp(c.mnt, name+"-")
	must(t, err)
	must(t, os.Chmod(dir, 0o755))
	t.Cleanup(func() {
		if err := os.RemoveAll(dir); err != nil && c.alive() == nil {
			t.Errorf("clean up: %v", err)
		}
	})
	return dir
}

// reference makes a folder on the local file system to compare with.
func reference(t testing.TB) string {
	t.Helper()
	root, err := referenceRoot()
	must(t, err)
	dir, err := os.MkdirTemp(root, "")
	must(t, err)
	must(t, os.Chmod(dir, 0o755))
	t.Cleanup(func() { os.RemoveAll(dir) })
	return dir
}

// seed returns the seed of a random test and prints it.
func seed(t testing.TB) uint64 {
	t.Helper()
	s := uint64(time.Now().UnixNano())
	if env := os.Getenv("STRAKE_SUITE_SEED"); env != "" {
		var err error
		s, err = strconv.ParseUint(env, 10, 64)
		must(t, err)
	}
	t.Logf("STRAKE_SUITE_SEED=%d", s)
	return s
}

// readAll reads a descriptor from its start to its end.
func readAll(fd int) ([]byte, error) {
	return io.ReadAll(io.NewSectionReader(pread(fd), 0, 1<<62))
}

// pread is a descriptor as an io.ReaderAt.
type pread int

func (fd pread) ReadAt(p []byte, off int64) (int, error) {
	n, err := unix.Pread(int(fd), p, off)
	n = max(n, 0)
	if err == nil && n == 0 && len(p) > 0 {
		err = io.EOF
	}
	if err == nil && n < len(p) {
		return n, nil
	}
	return n, err
}
