package cli

import (
	"log/slog"
	"net"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/strakefs/strake/internal/mountpoint"
)

// drainingNode has deferred changes until stored is closed.
type drainingNode struct {
	Node
	stored chan struct{}
}

func (n drainingNode) Drain(mountpoint.Guard) { <-n.stored }

func TestDrainAsksSystemdForTime(t *testing.T) {
	t.Parallel()
	name := "@" + t.TempDir()
	systemd, err := net.ListenPacket("unixgram", name)
	if err != nil {
		t.Fatal(err)
	}
	defer systemd.Close()
	r := runner{deps: Deps{Environ: []string{"NOTIFY_SOCKET=" + name}}, log: slog.New(slog.DiscardHandler)}
	node := drainingNode{stored: make(chan struct{})}
	drained := make(chan error)
	go func() { drained <- r.drain(node, syscall.SIGTERM) }()

	_ = systemd.SetDeadline(time.Now().Add(time.Minute))
	b := make([]byte, 200)
	n, _, err := systemd.ReadFrom(b)
	if err != nil || !strings.HasPrefix(string(b[:n]), "EXTEND_TIMEOUT_USEC=25000000\n") {
		t.Errorf("systemd got %q: %v", b[:n], err)
	}
	close(node.stored)
	if err := <-drained; err != nil {
		t.Error(err)
	}
}
