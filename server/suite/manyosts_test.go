package suite

import (
	"context"
	"encoding/binary"
	"fmt"
	"log/slog"
	"net"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/strakefs/strake/fs/env"
	"github.com/strakefs/strake/fs/mgc"
	"github.com/strakefs/strake/fs/rpc"
	"github.com/strakefs/strake/fs/wire"
	"github.com/strakefs/strake/fs/wire/wirepb"
)

const (
	simulatedBytes  = 1 << 40
	simulatedPerOSS = 20
)

// simulatedOSTs answers for any number of OSTs what an MDT asks of empty ones.
type simulatedOSTs struct {
	clients, statfs atomic.Int64 // connects of clients; STATFS requests
}

func (s *simulatedOSTs) Connect(_ context.Context, _ *rpc.Conn, r *wirepb.ConnectRequest) (rpc.Session, *wirepb.ConnectReply, error) {
	if r.Kind == rpc.KindClient {
		s.clients.Add(1)
	}
	return s, &wirepb.ConnectReply{
		Version: wire.Version, Generation: 1, Instance: 1, MaxRpcsInFlight: 16, BrwSize: wire.BulkMax,
		Features: uint64(wire.FeatureFence | wire.FeatureMirror | wire.FeaturePoll),
	}, nil
}

func (s *simulatedOSTs) LastCommitted() wire.Transno { return 0 }
func (s *simulatedOSTs) Generation() uint64          { return 1 }
func (s *simulatedOSTs) Disconnected(*rpc.Conn)      {}

func (s *simulatedOSTs) Serve(_ *env.Env, c *rpc.Call) error {
	space := func() *wirepb.StatfsReply {
		return &wirepb.StatfsReply{TotalBytes: simulatedBytes, FreeBytes: simulatedBytes, AvailBytes: simulatedBytes, Inodes: 1 << 30, FreeInodes: 1 << 30}
	}
	switch c.Header.Op {
	case wire.OpStatfs:
		s.statfs.Add(1)
		var q wirepb.StatfsRequest
		err := c.Decode(&q)
		reply := space()
		for _, p := range q.Polls {
			reply.Polled = append(reply.Polled, &wirepb.OstPolled{Index: p.Index, Space: space()})
		}
		c.Reply = reply
		return err
	case wire.OpPrecreate:
		var q wirepb.PrecreateRequest
		err := c.Decode(&q)
		c.Reply = &wirepb.PrecreateReply{Last: q.Upto, ListedUpto: q.ListUpto}
		return err
	}
	return nil
}

// listen starts one more OSS, and returns its address.
func (s *simulatedOSTs) listen(t *testing.T) string {
	server := rpc.NewServer(rpc.ServerOptions{Find: func(string) (rpc.Target, error) { return s, nil }})
	l, err := rpc.NewTCP().Listen("127.0.0.1:0")
	must(t, err)
	var serving sync.WaitGroup
	serving.Go(func() { _ = server.Serve(l) })
	t.Cleanup(func() {
		_ = server.Close(context.Background())
		serving.Wait()
	})
	return l.Addr().String()
}

// meteredTransport counts the bytes that its connections receive.
type meteredTransport struct {
	rpc.Transport
	received atomic.Int64
}

type meteredConn struct {
	net.Conn
	received *atomic.Int64
}

func (m *meteredTransport) Dial(ctx context.Context, address string) (net.Conn, error) {
	c, err := m.Transport.Dial(ctx, address)
	if err != nil {
		return nil, err
	}
	return meteredConn{c, &m.received}, nil
}

func (c meteredConn) Read(b []byte) (int, error) {
	n, err := c.Conn.Read(b)
	c.received.Add(int64(n))
	return n, err
}

func connectMGC(t *testing.T, transport rpc.Transport, address string, kind uint32) *mgc.MGC {
	i, err := rpc.NewImport(rpc.ImportOptions{
		Transport: transport, Addresses: []string{address}, FSName: "strake", Target: "MGS", UUID: [16]byte{byte(kind)}, Kind: kind,
	})
	must(t, err)
	m := mgc.New(mgc.Options{Import: i, FSName: "strake", Log: slog.New(slog.DiscardHandler)})
	t.Cleanup(func() {
		m.Close()
		_ = i.Close(context.Background())
	})
	ctx, cancel := context.WithTimeout(t.Context(), startTimeout)
	defer cancel()
	must(t, i.Connect(ctx))
	return m
}

// register enters count OSTs at the MGS, on servers of simulatedPerOSS each. It returns the MGC that has registered OST 0.
func (s *simulatedOSTs) register(t *testing.T, mgs string, count int) *mgc.MGC {
	links := make([]*mgc.MGC, 64) // Each registration waits for a commit, which many share.
	for i := range links {
		links[i] = connectMGC(t, rpc.NewTCP(), mgs, rpc.KindOST)
	}
	var g errgroup.Group
	g.SetLimit(16 * len(links))
	var address string
	for index := range count {
		if index%simulatedPerOSS == 0 {
			address = s.listen(t)
		}
		host := fmt.Sprintf("oss%04d.example.org", index/simulatedPerOSS)
		q := &wirepb.RegisterRequest{
			Fsname: []byte("strake"), Kind: mgc.KindOST, Index: int32(index), Uuid: binary.BigEndian.AppendUint64(make([]byte, 8), uint64(index)),
			Addresses: [][]byte{[]byte(address)}, Server: []byte(host + " (pid 1000)"), FailureDomain: []byte(host),
		}
		g.Go(func() error {
			_, err := links[index%len(links)].Register(t.Context(), q)
			return err
		})
	}
	must(t, g.Wait())
	return links[0]
}

// TestTenThousandOSTs has a real MDS and a real mount. It needs 11,000 file descriptors for each process.
func TestTenThousandOSTs(t *testing.T) {
	if !soak() {
		t.Skip("runs with STRAKE_SOAK=1")
	}
	const count = 10_000
	var osts simulatedOSTs
	c := newCluster(t, layoutAddresses, clusterOptions{empty: true, group: true, insecure: true}) // The OSTs have no directories to check.
	bin, err := strakeBinary()
	must(t, err)
	address, err := freePort("127.0.0.1")
	must(t, err)
	mds := c.addCommand("mds", bin, "--role=mds", "--data", filepath.Join(c.base, "mdt"), "--listen", address, "--insecure", "--http", "none")
	must(t, mds.start())
	began := time.Now()
	oss := osts.register(t, address, count)
	t.Logf("the registrations took %v", time.Since(began))

	must(t, os.MkdirAll(c.mnt, 0o755))
	mountArgs := []string{"--role=client", "--mgs", address, "--insecure", "--http", "none", "--mount", c.mnt}
	client := c.addCommand("client", append([]string{bin}, mountArgs...)...)
	client.mnt = c.mnt
	mount := func() {
		must(t, client.start())
		must(t, c.waitMounted())
	}
	awaitAll := func() {
		must(t, poll(2*time.Minute, func() error {
			var st syscall.Statfs_t
			if err := syscall.Statfs(c.mnt, &st); err != nil || st.Blocks*uint64(st.Bsize) != count*simulatedBytes {
				return retry("df shows %d blocks: %v", st.Blocks, err)
			}
			return nil
		}))
	}
	mount()
	awaitAll()
	client.terminate(t)

	began = time.Now()
	mount()
	awaitAll()
	took := time.Since(began)
	t.Logf("mount and df took %v and %d MiB", took, only(client).resident(t)>>20)
	for _, command := range [][]string{{"df", c.mnt}, {"osts", c.mnt}, {"check", "osts", c.mnt}} {
		if n := strings.Count(c.lfs(t, command...), "strake-OST"); n != count {
			t.Errorf("lfs %s lists %d OSTs", command[0], n)
		}
	}
	resident := only(client).resident(t)
	t.Logf("after lfs the client has %d MiB, the MDS %d MiB", resident>>20, only(mds).resident(t)>>20)
	if took >= 5*time.Second || resident >= 100<<20 || osts.clients.Load() > 0 {
		t.Errorf("the mount is too slow or too large, or has connected to OSTs: %d", osts.clients.Load())
	}

	wantSmallRestart(t, oss, address)
	wantFewPolls(t, &osts, count/simulatedPerOSS)
	eachBaselineOf(t, []string{oldestBaseline, groupBaseline}, func(t *testing.T, old, _ string) {
		out, err := output("", old, "--role=client", "--mgs", address, "--insecure", "--http", "none", "--mount", t.TempDir())
		if err == nil || strings.Count(out, "upgrade this node") != 1 {
			t.Errorf("an old client: %v: %s", err, out)
		}
	})

	began = time.Now()
	mds.terminate(t)
	t.Logf("the MDS stopped in %v", time.Since(began))
	began = time.Now()
	mds.again(t)
	awaitAll()
	t.Logf("df shows all OSTs %v after the start of the MDS", time.Since(began))
	wantFewPolls(t, &osts, count/simulatedPerOSS)
	client.terminate(t)
	mds.terminate(t)
}

// wantSmallRestart checks what a client receives from the MGS when an OST reports a new instance.
func wantSmallRestart(t *testing.T, oss *mgc.MGC, address string) {
	meter := &meteredTransport{Transport: rpc.NewTCP()}
	follower := connectMGC(t, meter, address, rpc.KindClient)
	_, err := follower.Fetch(t.Context())
	must(t, err)
	whole := meter.received.Load()
	var heard atomic.Bool
	follower.Watch(func(c *wirepb.Config) { heard.Store(c.Targets[1].Instance == 2) })
	must(t, oss.Report(t.Context(), []*wirepb.Target{{Kind: mgc.KindOST, Instance: 2, State: []byte("serving")}}))
	must(t, poll(time.Minute, func() error {
		if !heard.Load() {
			return retry("the client has not heard of the restart")
		}
		return nil
	}))
	change := meter.received.Load() - whole
	t.Logf("the configuration took %d bytes, a restart %d", whole, change)
	if change >= 4<<10 {
		t.Error("a restart takes 4 KiB or more")
	}
}

// wantFewPolls waits for a span of seconds with about one STATFS a second for each server.
func wantFewPolls(t *testing.T, osts *simulatedOSTs, servers int) {
	must(t, poll(time.Minute, func() error {
		before, began := osts.statfs.Load(), time.Now()
		time.Sleep(5 * time.Second)
		rate := float64(osts.statfs.Load()-before) / time.Since(began).Seconds()
		t.Logf("%d servers get %.0f STATFS a second", servers, rate)
		if rate > 1.3*float64(servers) {
			return retry("too many polls")
		}
		return nil
	}))
}
