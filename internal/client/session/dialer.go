package session

import (
	"cmp"
	"crypto/rand"
	"encoding/binary"
	"fmt"
	"os"
	"strings"

	"github.com/strakefs/strake/fs/rpc"
	"github.com/strakefs/strake/fs/wire/wirepb"
)

// dialer has what all imports of a session have in common.
type dialer struct {
	// common lacks the target and its addresses.
	common rpc.ImportOptions
	// ownPipe is the address of the servers in this process, empty if the MGS is elsewhere.
	ownPipe string
	number  int
}

func newDialer(o *Options) dialer {
	host, err := os.Hostname()
	if err != nil {
		host = "unknown host"
	}
	d := dialer{number: o.Number, common: rpc.ImportOptions{
		Transport: o.Network, FSName: o.FSName, Kind: rpc.KindClient, ReadOnly: o.ReadOnly,
		Peer:       fmt.Sprintf("%s:%s (pid %d)", host, o.Name, cmp.Or(o.PID, os.Getpid())),
		RetryLimit: o.RetryLimit, Log: o.Log, Stats: o.Stats,
	}}
	_, _ = rand.Read(d.common.UUID[:]) // It never fails.
	if len(o.MGS) > 0 && strings.HasPrefix(o.MGS[0], rpc.PipePrefix) {
		d.ownPipe = o.MGS[0]
	}
	return d
}

func (d *dialer) importOptions(target string, addresses []string) rpc.ImportOptions {
	o := d.common
	o.Target = target
	o.Addresses = addresses
	return o
}

// addresses are those of a target that this process can reach.
func (d *dialer) addresses(t *wirepb.Target) []string {
	reachable := make([]string, 0, len(t.Addresses))
	for _, b := range t.Addresses {
		address := string(b)
		if !strings.HasPrefix(address, rpc.PipePrefix) || rpc.Reaches(d.common.Transport, address) {
			reachable = append(reachable, address)
		}
	}
	return reachable
}

// statsName names a target in the statistics, where a process's second session must differ from its first.
func (d *dialer) statsName(target string) string {
	if d.number == 0 {
		return target
	}
	return fmt.Sprintf("%s-mount%d", target, d.number)
}

// newSeed is random.
func newSeed() uint64 {
	var b [8]byte
	_, _ = rand.Read(b[:]) // It never fails.
	return binary.NativeEndian.Uint64(b[:])
}
