package server

import (
	"os"
	"time"

	"github.com/strakefs/strake/fs/rpc"
	"github.com/strakefs/strake/store/boltdev"
)

// Machine is what a simulation gives a node in place of its host. The zero value is the real host, and so is each field that is not set.
type Machine struct {
	// Hostname and PID name the process.
	Hostname string
	PID      int
	// MemoryBytes is its memory, which is never short.
	MemoryBytes uint64
	// Network reaches other processes, without TLS, so it needs Config.Insecure. With it no client reads object files directly.
	Network rpc.Transport
	// Uptime is the clock of the replicas' leases.
	Uptime func() time.Duration
	// DiskID names the disk under a data directory. It is not 0.
	DiskID func(dir string) uint64
	// Device changes the options with which a data directory is opened.
	Device func(*boltdev.Options)
}

func (m *Machine) hostname() string {
	if m.Hostname != "" {
		return m.Hostname
	}
	name, err := os.Hostname()
	if err != nil {
		return "unknown"
	}
	return name
}
