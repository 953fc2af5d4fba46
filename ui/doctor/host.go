package doctor

import (
	"context"
	"fmt"
	"net"
	"os"
	"strconv"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"github.com/strakefs/strake/fs/auth"
	"github.com/strakefs/strake/server/config"
)

const keepTime = "Let chrony or systemd-timesyncd keep the clock: tokens and certificates expire by it, and files get its time."

func (e *exam) checkClock() {
	e.area = "clock"
	var t unix.Timex
	switch state, err := unix.Adjtimex(&t); {
	case err != nil:
		e.say(note, "Look at the host's clock from outside this container.", "the state of the clock cannot be read: %v", err)
	case state == unix.TIME_ERROR:
		e.say(note, keepTime, "nothing keeps the clock in step")
	default:
		e.say(ok, "", "synchronised, within %d ms", t.Maxerror/1000)
	}
}

// features are what mounts use of the kernel, and the release that brought each.
var features = [...]struct {
	major, minor int
	level        level
	without      string
}{
	{4, 20, warn, "requests have 128 KiB at most, in place of 1 MiB"},
	{5, 11, warn, "each write costs a further request"},
	{5, 14, warn, "strake is not known to keep the kernel's caches coherent"},
}

func (e *exam) checkKernel() {
	e.area = "kernel"
	release := e.read("/proc/sys/kernel/osrelease")
	var major, minor int
	if _, err := fmt.Sscanf(release, "%d.%d", &major, &minor); err != nil {
		e.say(fail, "mount -t proc proc /proc", "/proc does not tell the kernel's release")
		return
	}
	e.say(ok, "", "Linux %s", release)
	if len(e.data) > 0 && !e.mounts {
		return // servers need none of what follows
	}
	for _, f := range features {
		if major < f.major || major == f.major && minor < f.minor {
			e.say(f.level, "A newer kernel on clients, unless the distribution has brought this back to its own.", "before %d.%d %s", f.major, f.minor, f.without)
		}
	}
	e.checkFeatures(major, minor)
	f, err := os.OpenFile(e.root+"/dev/fuse", os.O_RDWR, 0)
	if err != nil {
		e.say(fail, "modprobe fuse, and mount as root; a container needs --device /dev/fuse.", "nothing can be mounted: %v", err)
		return
	}
	f.Close()
	e.say(ok, "", "FUSE is there")
}

// number is the first word behind the label that begins a line; false if that is no number, as "unlimited" is not.
func number(text, label string) (uint64, bool) {
	_, rest, _ := strings.Cut("\n"+text, "\n"+label)
	word, _, _ := strings.Cut(strings.TrimSpace(rest), " ")
	n, err := strconv.ParseUint(word, 10, 64)
	return n, err == nil
}

const (
	// filesPerTarget is twice the object files that a target keeps open when idle; filesBeside is for connections.
	filesPerTarget = 2048
	filesBeside    = 2048
	// mapBytes is the address space that the database of a target takes.
	mapBytes = 256 << 30
	// leastKiB is what the buffers of a client can take.
	leastKiB = 512 << 10
)

func (e *exam) checkLimits() {
	e.limitsOf("a node started from here", "self", uint64(len(e.data)))
	if free, known := number(e.read("/proc/meminfo"), "MemAvailable:"); known && free < leastKiB {
		e.say(warn, "Add memory, or lower lu_cache_percent and llite.*.max_cached_mb (tuning.md).", "only %d MiB of memory are available", free>>10)
	} else if known {
		e.say(ok, "", "%d MiB of memory are available", free>>10)
	}
}

func (e *exam) limitsOf(who, pid string, targets uint64) {
	e.area = "limits"
	text := e.read("/proc/" + pid + "/limits")
	open, _ := os.ReadDir(e.root + "/proc/" + pid + "/fd")
	want := max(filesBeside+filesPerTarget*targets, uint64(len(open))*5/4)
	if n, set := number(text, "Max open files"); set && n+1 < want { // Go keeps one of the hard limit back
		e.say(warn, fmt.Sprintf("Allow %d or more: LimitNOFILE= in its unit, or ulimit -n.", want), "%s may open only %d files", who, n)
	} else if set {
		e.say(ok, "", "%s may open %d files", who, n)
	}
	if n, set := number(text, "Max address space"); set && n <= targets*mapBytes {
		e.say(fail, "ulimit -v unlimited; bound memory with MemoryMax= instead.", "%s has %d GiB of address space, and each target maps 256", who, n>>30)
	}
	if n, set := number(text, "Max file size"); set && targets > 0 {
		e.say(fail, "ulimit -f unlimited", "%s cannot write files of more than %d bytes", who, n)
	}
}

const (
	dialTime = 3 * time.Second
	// errorsPart: an interface that damages more than one packet in so many makes TCP crawl.
	errorsPart = 1000
)

func (e *exam) checkNetwork(ctx context.Context) {
	e.area = "network"
	links, _ := os.ReadDir(e.root + "/sys/class/net")
	for _, l := range links {
		at := "/sys/class/net/" + l.Name()
		bad, _ := number(e.read(at+"/statistics/rx_errors"), "")
		all, _ := number(e.read(at+"/statistics/rx_packets"), "")
		switch {
		case e.read(at+"/operstate") != "up":
		case bad > all/errorsPart:
			e.say(warn, "Check its cable, its port and that the MTU is the same everywhere.", "%s: %d errors in %d packets received", l.Name(), bad, all)
		default:
			e.say(ok, "", "%s is up, MTU %s", l.Name(), e.read(at+"/mtu"))
		}
	}
	for _, host := range unique(e.mgs) {
		if err := e.reach(ctx, host); err != nil {
			e.say(fail, "Start the MDS; check the name, its --listen, and that firewalls let the port through.", "the MGS at %s: %v", host, err)
		}
	}
}

func (e *exam) reach(ctx context.Context, host string) error {
	address, err := config.ParseAddress(host)
	if err != nil {
		return err
	}
	limited, cancel := context.WithTimeout(ctx, dialTime)
	defer cancel()
	if _, err := auth.Probe(limited, address); err == nil {
		e.say(ok, "", "a strake server answers at %s, with TLS", address)
		return nil
	}
	conn, err := (&net.Dialer{Timeout: dialTime}).DialContext(ctx, "tcp", address)
	if err != nil {
		return err
	}
	e.say(note, "That is right for a file system with --insecure; else another program has the port.", "%s takes connections, but not strake's TLS", address)
	return conn.Close()
}
