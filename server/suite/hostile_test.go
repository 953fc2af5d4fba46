package suite

import (
	"bytes"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"os"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/strakefs/strake/fs/auth"
	"github.com/strakefs/strake/fs/fid"
	"github.com/strakefs/strake/fs/ldlm"
	"github.com/strakefs/strake/fs/permit"
	"github.com/strakefs/strake/fs/rpc"
	"github.com/strakefs/strake/fs/rpc/rpctest"
	"github.com/strakefs/strake/fs/status"
	"github.com/strakefs/strake/fs/wire"
	"github.com/strakefs/strake/fs/wire/wirepb"
)

// attack is one hostile case of docs/stress-tests.md.
type attack struct {
	name    string
	set     string // parameters of the server
	counter string // what counts it
	line    string // what the log says, once
	// wave attacks, checks that it is refused, and says how often that must have been counted at least.
	wave func(s *siege) int
}

func attacks() []attack {
	const at, bad, crowded = "rpc.server.", "bad request refused", "connection closed: too many"
	return []attack{
		{"slow handshake", at + "connect_timeout=1", at + "slow_peers", "slow peer cut off", (*siege).slowHandshakes},
		{"slow frame", at + "frame_timeout=1", at + "slow_peers", "slow peer cut off", (*siege).slowFrames},
		{"flood of strangers", at + "max_handshakes=32 " + at + "connect_timeout=600", at + "excess_connections", crowded, (*siege).strangers},
		{"flood of connections", at + "max_node_connections=8", at + "excess_connections", crowded, (*siege).connections},
		{"flood of mounts", "mdt.*.max_node_exports=4", "mdt.*.refused_exports", "client refused", (*siege).exports},
		{"flood of requests", at + "max_rpcs_in_flight=6", at + "protocol_errors", "peer cut off", (*siege).requestFlood},
		{"flood of bulk", at + "max_node_memory_mb=32", at + "memory_waits", "requests wait", (*siege).bulk},
		{"flood of locks", "ldlm.namespaces.*.max_client_locks=1024", "ldlm.namespaces.*.refused_locks", "lock refused", (*siege).locks},
		{"flood of opens", "mdt.*.max_client_opens=1024", "mdt.*.refused_opens", "open refused", (*siege).opens},
		{"giant frames", "", at + "protocol_errors", "peer cut off", (*siege).giants},
		{"replayed records", "", at + "protocol_errors", "peer cut off", (*siege).replayedRecords},
		{"replayed frames", "", at + "bad_requests", bad, (*siege).replayedFrames},
		{"forged FIDs", "", at + "bad_requests", bad, (*siege).forgedFIDs},
		{"forged capabilities", "", "obdfilter.*.refused_capabilities", "capability refused", (*siege).forgedCapabilities},
		{"outside the fileset", "", "mdt.*.refused_fids", "FID refused", (*siege).outsideFileset},
		{"lying ids", "", "mdt.*.refused_ids", "id refused", (*siege).lyingIDs},
		{"path tricks", "", at + "bad_requests", bad, (*siege).pathTricks},
		{"other version", "", at + "refused_versions", "another protocol version", (*siege).versions},
	}
}

// What an attack may add to another node's request, as docs/stress-tests.md states it. Only a soak run holds it to that.
const slowerMedian, slowerP99 = time.Millisecond, 20 * time.Millisecond

// TestHostilePeers lets a node with a good certificate, or a stranger, attack a server over TLS while another node works.
func TestHostilePeers(t *testing.T) {
	needCluster(t)
	var all sync.WaitGroup
	places := make(chan struct{}, size(4, 1)) // Times are measured with one attack on the machine.
	for _, a := range attacks() {
		places <- struct{}{}
		all.Go(func() {
			defer func() { <-places }()
			t.Run(a.name, a.run)
		})
	}
	all.Wait()
}

func (a attack) run(t *testing.T) {
	s := newSiege(t)
	other, err := s.friend.connect("strake-MDT0000", nil)
	must(t, err)
	defer other.Close()
	if a.set != "" {
		s.mustLctl(t, []string{"all"}, append([]string{"set_param"}, strings.Fields(a.set)...)...)
	}
	calm := timesDuring(t, other, func() { <-time.After(size(0, time.Second)) })
	refused := 0
	wave := func() {
		defer s.retreat()
		refused += a.wave(s)
	}
	idle := s.footprint(t, "all")
	wave() // Pools of buffers fill once.
	before := s.footprint(t, "all")
	before.Descriptors, before.Goroutines = idle.Descriptors, idle.Goroutines
	times := timesDuring(t, other, func() {
		wave()
		for began := time.Now(); soak() && time.Since(began) < 5*time.Second; {
			wave()
		}
	})
	s.await(a.counter, refused)
	log := s.node(t, "all").lastRun()
	lines := bytes.Count(log, []byte("\n")) - bytes.Count(log, []byte("process.collect")) // A wave may measure the server's memory.
	if bytes.Count(log, []byte(a.line)) != 1 || lines > 50 {
		t.Errorf("want %q once, in a short log:\n%.8000s", a.line, log)
	}
	var after footprint
	must(t, poll(startTimeout, func() error {
		if after = s.footprint(t, "all"); after.exceeds(before) {
			return retry("the server had %+v and has %+v", before, after)
		}
		return nil
	}))
	t.Logf("%d counted; median and 99th percentile of another node %v, before %v; heap %+d KiB", s.counted(a.counter), times, calm, after.HeapKiB-before.HeapKiB)
	if soak() && (times[0] > calm[0]+slowerMedian || times[1] > calm[1]+slowerP99) {
		t.Errorf("another node is slowed by more than %v and %v", slowerMedian, slowerP99)
	}
}

// timesDuring asks for attributes every millisecond while f runs, and gives the median and the 99th percentile.
func timesDuring(t *testing.T, p *rpctest.Peer, f func()) (marks [2]time.Duration) {
	ctx, stop := context.WithCancel(t.Context())
	var asking sync.WaitGroup
	defer asking.Wait()
	defer stop()
	asking.Go(func() {
		var times []time.Duration
		for len(times) == 0 || ctx.Err() == nil {
			began := time.Now()
			if _, err := p.Do(wire.Header{Op: wire.OpGetattr}, getattrOf(fid.Root), nil); err != nil {
				t.Errorf("another node: %v", err)
				return
			}
			times = append(times, time.Since(began).Round(time.Microsecond))
			<-time.After(time.Millisecond)
		}
		slices.Sort(times)
		marks = [2]time.Duration{times[len(times)/2], times[len(times)*99/100]}
	})
	f()
	return
}

func getattrOf(f fid.FID) *wirepb.GetattrRequest {
	return &wirepb.GetattrRequest{Caller: &wirepb.Caller{}, Seq: uint64(f.Seq), Oid: f.OID}
}

// siege is a server with two nodes that have joined it.
type siege struct {
	*cluster
	t           *testing.T
	friend, foe *rawNode
	undo        []func() // ends the connections of a wave
	mount       *rpctest.Peer
	next        fid.FID // of the foe's sequence
	held        int     // locks, opens or exports that the foe has got
	confined    bool    // the foe has a nodemap
}

// rawNode is a node that sends what it likes, from a host of its own.
type rawNode struct {
	rpc.Transport
	guard  auth.Guard
	host   net.IP
	server string
	// Of its newest connection: what lies above TLS, and below.
	above net.Conn
	below *tapped
}

// tapped remembers the last write.
type tapped struct {
	net.Conn
	last []byte
}

func (c *tapped) Write(b []byte) (int, error) {
	c.last = append(c.last[:0], b...)
	return c.Conn.Write(b)
}

func (n *rawNode) tcp() (net.Conn, error) {
	return (&net.Dialer{LocalAddr: &net.TCPAddr{IP: n.host}}).Dial("tcp", n.server)
}

func (n *rawNode) Dial(ctx context.Context, target string) (net.Conn, error) {
	nc, err := n.tcp()
	if err != nil {
		return nil, err
	}
	n.below = &tapped{Conn: nc}
	defer n.guard.Forget(n.below)
	if n.above, err = n.guard.Greet(ctx, n.below, target); err != nil {
		return nil, errors.Join(err, nc.Close())
	}
	return n.above, nc.SetDeadline(time.Now().Add(5 * time.Minute))
}

func (n *rawNode) connect(target string, change func(*wirepb.ConnectRequest)) (*rpctest.Peer, error) {
	r := &wirepb.ConnectRequest{Fsname: []byte("strake"), Target: []byte(target), Uuid: []byte(rand.Text()[:16]), Kind: rpc.KindClient}
	if change != nil {
		change(r)
	}
	return rpctest.Dial(context.Background(), n, target, r)
}

func newSiege(t *testing.T) *siege {
	addr, err := freePort("127.0.0.1")
	must(t, err)
	s := &siege{t: t, cluster: newCluster(t, layoutAll, clusterOptions{osts: 1, extra: map[string]string{"all": "--wakeup-latency=off --listen " + addr}})}
	s.counted("process.goroutines") // Its socket is there.
	all := s.node(t, "all")
	join := func(name string, host byte) *rawNode {
		n := &rawNode{host: net.IPv4(127, 0, 0, host), server: addr}
		token := run(t, "", all.args[0], "token", "create", "--role", "client", "--root", "--data", all.data[0])
		_, err := auth.Join(t.Context(), &n.guard, auth.Options{FSName: "strake", MGS: []string{addr}, Roles: rpc.RoleClient, Name: name,
			Token: strings.TrimSpace(token), Dir: t.TempDir(), Timeout: startTimeout, Log: slog.New(slog.DiscardHandler)})
		must(t, err)
		return n
	}
	s.friend, s.foe = join("friend", 5), join("foe", 6)
	return s
}

func (s *siege) retreat() {
	for _, f := range s.undo {
		f()
	}
	s.undo = nil
}

func (s *siege) counted(pattern string) (sum int) {
	for word := range strings.FieldsSeq(s.mustLctl(s.t, []string{"all"}, "get_param", "-n", pattern)) {
		n, err := strconv.Atoi(word)
		must(s.t, err)
		sum += n
	}
	return sum
}

func (s *siege) await(counter string, least int) {
	s.t.Helper()
	must(s.t, poll(startTimeout, func() error {
		if n := s.counted(counter); n < least {
			return retry("%s is %d, want %d", counter, n, least)
		}
		return nil
	}))
}

// stranger is a connection of the foe's host without a handshake, enter one of the foe to the MGS. Both end with the wave.
func (s *siege) stranger() net.Conn {
	nc, err := s.foe.tcp()
	must(s.t, err)
	s.undo = append(s.undo, func() { _ = nc.(*net.TCPConn).SetLinger(0); nc.Close() })
	return nc
}

func (s *siege) enter() *rpctest.Peer {
	p, err := s.foe.connect("MGS", nil)
	must(s.t, err)
	below := s.foe.below
	s.undo = append(s.undo, func() { below.Close(); p.Close() })
	return p
}

// friendGetsIn checks that another node can still make a connection.
func (s *siege) friendGetsIn() {
	s.t.Helper()
	p, err := s.friend.connect("strake-MDT0000", func(r *wirepb.ConnectRequest) { r.Uuid = []byte("the second mount") })
	must(s.t, err)
	p.Close()
}

// ask sends a request of the foe's mount to the MDT, which must answer with one of these kinds.
func (s *siege) ask(h wire.Header, body rpc.Message, want ...status.Kind) rpctest.Answer {
	s.t.Helper()
	if s.mount == nil {
		var err error
		s.mount, err = s.foe.connect("strake-MDT0000", nil)
		must(s.t, err)
		s.t.Cleanup(s.mount.Close)
	}
	if h.Op.Modifies() {
		h.Slot = 1
	}
	a, err := s.mount.Do(h, body, nil)
	if !slices.Contains(want, status.Of(err)) {
		s.t.Fatalf("%v of %v: %v, want %v", h.Op, body, err, want)
	}
	return a
}

// fifo is a good request for a new name in the root.
func (s *siege) fifo(name string) *wirepb.CreateRequest {
	if s.next.Seq == 0 {
		var r wirepb.SeqReply
		a := s.ask(wire.Header{Op: wire.OpSeq}, nil, status.OK)
		must(s.t, a.Decode(&r))
		s.next.Seq = fid.Seq(r.First)
	}
	s.next.OID++
	return &wirepb.CreateRequest{Caller: &wirepb.Caller{}, ParentSeq: uint64(fid.Root.Seq), ParentOid: fid.Root.OID, Name: []byte(name),
		Seq: uint64(s.next.Seq), Oid: s.next.OID, Mode: 0o010644}
}

func unlinkOf(name string) *wirepb.UnlinkRequest {
	return &wirepb.UnlinkRequest{Caller: &wirepb.Caller{}, ParentSeq: uint64(fid.Root.Seq), ParentOid: fid.Root.OID, Name: []byte(name)}
}

func (s *siege) rootIsEmpty() {
	s.t.Helper()
	if names, err := os.ReadDir(s.mnt); err != nil || len(names) > 0 {
		s.t.Fatalf("the root has %v: %v", names, err)
	}
}

func headerBytes(h wire.Header) []byte {
	b := make([]byte, wire.HeaderSize)
	h.Put(b, nil)
	return b
}

func (s *siege) write(nc io.Writer, b []byte) {
	s.t.Helper()
	_, err := nc.Write(b)
	must(s.t, err)
}

// isCut checks that the server has ended a connection.
func (s *siege) isCut(p *rpctest.Peer) {
	s.t.Helper()
	if a, err := p.Do(wire.Header{Op: wire.OpPing}, nil, nil); a.Header.Op != 0 || errors.Is(err, os.ErrDeadlineExceeded) {
		s.t.Fatalf("not cut off: %v", err)
	}
}

// drip sends a byte now and then on each connection, until all are cut.
func (s *siege) drip(conns []net.Conn) int {
	count := len(conns)
	must(s.t, poll(30*time.Second, func() error {
		conns = slices.DeleteFunc(conns, func(nc net.Conn) bool { _, err := nc.Write([]byte{1}); return err != nil })
		if len(conns) > 0 {
			<-time.After(50 * time.Millisecond)
			return retry("%d are not cut off", len(conns))
		}
		return nil
	}))
	return count
}

func (s *siege) slowHandshakes() int {
	var conns []net.Conn
	for range 100 {
		nc := s.stranger()
		s.write(nc, []byte{22, 3, 1, 0x3f, 0}) // a record of the handshake, of nearly 16 KiB
		conns = append(conns, nc)
	}
	return s.drip(conns)
}

func (s *siege) slowFrames() int {
	var conns []net.Conn
	for range 20 {
		s.enter()
		s.write(s.foe.above, headerBytes(wire.Header{Op: wire.OpConfig, XID: 2, BodyLen: wire.BodyMax}))
		conns = append(conns, s.foe.above)
	}
	return s.drip(conns)
}

func (s *siege) strangers() int {
	for range 300 {
		s.stranger()
	}
	s.friendGetsIn()
	return 300 - 32
}

func (s *siege) connections() int {
	for range 30 {
		p, err := s.foe.connect("MGS", nil)
		if err == nil {
			s.undo = append(s.undo, p.Close)
		} else {
			is(s.t, "one connection more", err, status.Busy)
		}
	}
	if len(s.undo) > 8 {
		s.t.Fatalf("it has %d connections", len(s.undo))
	}
	s.friendGetsIn()
	return 30 - 8
}

// hoard asks for one more until it was refused 20 times, and checks that it has what it may have.
func (s *siege) hoard(most int, more func() error) int {
	s.t.Helper()
	for refused := 0; refused < 20 && s.held <= most; {
		if more() == nil {
			s.held++
		} else {
			refused++
		}
	}
	if s.held != most {
		s.t.Fatalf("it has got %d, want %d", s.held, most)
	}
	return 20
}

func (s *siege) exports() int {
	defer s.friendGetsIn()
	return s.hoard(4, func() error {
		p, err := s.foe.connect("strake-MDT0000", nil)
		if is(s.t, "one mount more", err, nil, status.Refused); err == nil {
			p.Close() // Its export stays.
		}
		return err
	})
}

// locks takes ranges, which cannot be called back; then it tries another kind of lock, to call one a replay, and to make two ranges of one.
func (s *siege) locks() int {
	h, seq, oid := wire.Header{Op: wire.OpEnqueue}, uint64(fid.Root.Seq), uint64(fid.Root.OID)<<32
	r := &wirepb.EnqueueRequest{Own: 1, ResSeq: seq, ResOid: oid, Mode: uint32(ldlm.PR), ResType: uint32(ldlm.TypeFlock)}
	n := s.hoard(1024, func() error {
		r.Start, r.End = uint64(10*s.held), uint64(10*s.held+5)
		return s.ask(h, r, status.OK, status.NoMemory).Err
	})
	r.ResType, r.Bits, r.Start, r.End = uint32(ldlm.TypeInodeBits), uint32(ldlm.Lookup), 0, 0
	s.ask(h, r, status.NoMemory)
	r.Flags = uint32(ldlm.Replay)
	s.ask(h, r, status.NoMemory)
	s.ask(wire.Header{Op: wire.OpFlock}, &wirepb.FlockRequest{ResSeq: seq, ResOid: oid, Start: 2, End: 3}, status.NoMemory)
	return n + 3
}

func (s *siege) opens() int {
	return s.hoard(1024, func() error {
		r := &wirepb.OpenRequest{Caller: &wirepb.Caller{}, Seq: uint64(fid.Root.Seq), Oid: fid.Root.OID}
		return s.ask(wire.Header{Op: wire.OpOpen}, r, status.OK, status.NoMemory).Err
	})
}

// requestFlood sends more requests than were agreed, of a kind that waits for news.
func (s *siege) requestFlood() int {
	for range 10 {
		p := s.enter()
		var now wirepb.Config
		_, err := p.Do(wire.Header{Op: wire.OpConfig}, &wirepb.ConfigRequest{Fsname: []byte("strake")}, &now)
		must(s.t, err)
		for range 30 { // 12 are allowed, and 32 would be without the parameter
			p.Send(wire.Header{Op: wire.OpConfig}, &wirepb.ConfigRequest{Fsname: []byte("strake"), Known: now.Version, WaitMsec: 60_000})
		}
		s.isCut(p)
	}
	return 10
}

// bulk announces 160 MiB, for which memory would be taken at once, and sends none of it.
func (s *siege) bulk() int {
	waits, before := s.counted("rpc.server.memory_waits"), s.footprint(s.t, "all")
	for range 40 {
		s.enter()
		s.write(s.foe.above, headerBytes(wire.Header{Op: wire.OpWrite, XID: 2, BulkLen: wire.BulkMax}))
	}
	s.await("rpc.server.memory_waits", waits+35)
	if grown := s.footprint(s.t, "all").HeapKiB - before.HeapKiB; grown > 32<<10 {
		s.t.Errorf("the heap has grown by %d KiB", grown)
	}
	return 35
}

func (s *siege) giants() int {
	giants := []wire.Header{{BodyLen: wire.BodyMax + 1}, {BodyLen: 1<<32 - 1}, {BulkLen: wire.BulkMax + 1}, {BodyLen: 1, BulkLen: 1<<32 - 1}}
	for _, h := range giants {
		p := s.enter()
		h.Op = wire.OpWrite
		s.write(s.foe.above, headerBytes(h))
		s.isCut(p)
	}
	return len(giants)
}

// replayedRecords is somebody on the wire who sends again what he has seen.
func (s *siege) replayedRecords() int {
	for range 5 {
		p := s.enter()
		_, err := p.Do(wire.Header{Op: wire.OpPing}, nil, nil)
		must(s.t, err)
		s.write(s.foe.below.Conn, s.foe.below.last)
		s.isCut(p)
	}
	return 5
}

// replayedFrames: the last request of a slot gets its answer again, an older one is refused, and neither is carried out.
func (s *siege) replayedFrames() int {
	s.ask(wire.Header{Op: wire.OpCreate}, s.fifo("f"), status.OK)
	first := s.ask(wire.Header{Op: wire.OpUnlink}, unlinkOf("f"), status.OK)
	old := wire.Header{Op: wire.OpUnlink, XID: first.Header.XID}
	if again := s.ask(old, unlinkOf("f"), status.OK); again.Header.Transno != first.Header.Transno {
		s.t.Fatalf("transno %d, then %d", first.Header.Transno, again.Header.Transno)
	}
	s.ask(wire.Header{Op: wire.OpCreate}, s.fifo("f"), status.OK)
	for i := range 99 {
		old.Flags = []wire.FrameFlags{0, wire.FlagResent, wire.FlagReplay}[i%3]
		s.ask(old, unlinkOf("f"), status.Protocol)
	}
	s.ask(wire.Header{Op: wire.OpUnlink}, unlinkOf("f"), status.OK)
	return 99
}

func (s *siege) forgedFIDs() int {
	s.ask(wire.Header{Op: wire.OpCreate}, s.fifo("f"), status.OK)
	s.ask(wire.Header{Op: wire.OpUnlink}, unlinkOf("f"), status.OK)
	used := s.next
	r := s.fifo("forged")
	for range 20 {
		for _, f := range []fid.FID{used, fid.Root, {Seq: used.Seq + 1<<20, OID: 1}} {
			r.Seq, r.Oid = uint64(f.Seq), f.OID
			s.ask(wire.Header{Op: wire.OpCreate}, r, status.Protocol)
		}
		for _, f := range []fid.FID{{}, {Seq: 1, OID: 1}} {
			s.ask(wire.Header{Op: wire.OpGetattr}, getattrOf(f), status.Stale)
		}
	}
	s.rootIsEmpty()
	return 100
}

// forgedCapabilities are right in all but the key.
func (s *siege) forgedCapabilities() int {
	uuid := [16]byte{1}
	if s.mount == nil {
		var err error
		s.mount, err = s.foe.connect("strake-OST0000", func(r *wirepb.ConnectRequest) { r.Uuid = uuid[:] })
		must(s.t, err)
		s.t.Cleanup(s.mount.Close)
	}
	holder := permit.HolderOf(uuid, s.foe.guard.Credential().ID)
	for id := uint64(1); id <= 50; id++ {
		c := permit.Capability{Mode: permit.Read | permit.Write, Object: permit.Object{ID: fid.ObjectID{ID: id}}, MadeNsec: time.Now().UnixNano(), Lifetime: time.Hour}
		ob := &wirepb.Object{Id: id, Capability: new(permit.Key).Append(nil, &holder, &c)}
		s.ask(wire.Header{Op: wire.OpRead}, &wirepb.ReadRequest{Object: ob, Length: 1 << 20}, status.Access)
		s.ask(wire.Header{Op: wire.OpPunch}, &wirepb.PunchRequest{Object: ob, End: 1}, status.Access)
	}
	return 100
}

// confine gives the foe a nodemap without idmaps and with a property, at the first wave.
func (s *siege) confine(property string) {
	if s.confined {
		return
	}
	s.confined = true
	must(s.t, os.Mkdir(s.mnt+"/lab", 0o755))
	for _, line := range []string{"nodemap_add lab", "set_param nodemap.lab." + property, "nodemap_add_range --name lab --range foe"} {
		s.mustLctl(s.t, []string{"all"}, strings.Fields(line)...)
	}
}

func (s *siege) outsideFileset() int {
	s.confine("fileset=/lab")
	for range 50 {
		s.ask(wire.Header{Op: wire.OpGetattr}, getattrOf(fid.Root), status.Stale)
		s.ask(wire.Header{Op: wire.OpCreate}, s.fifo("f"), status.Stale)
	}
	return 100
}

func (s *siege) lyingIDs() int {
	s.confine("deny_unknown=1")
	for range 100 {
		r := s.fifo("f")
		r.Caller.Uid = r.Oid - 1 // root, then never the same twice
		s.ask(wire.Header{Op: wire.OpCreate}, r, status.Access)
	}
	return 100
}

func (s *siege) pathTricks() (n int) {
	f := s.fifo("f")
	s.ask(wire.Header{Op: wire.OpCreate}, f, status.OK)
	who, seq, oid := f.Caller, f.ParentSeq, f.ParentOid
	for _, text := range []string{".", "..", "../x", "/etc/passwd", "f/", "f\x00x"} {
		name := []byte(text)
		for op, body := range map[wire.Op]rpc.Message{
			wire.OpLookup: &wirepb.LookupRequest{Caller: who, ParentSeq: seq, ParentOid: oid, Name: name},
			wire.OpCreate: s.fifo(text),
			wire.OpUnlink: unlinkOf(text),
			wire.OpLink:   &wirepb.LinkRequest{Caller: who, Seq: f.Seq, Oid: f.Oid, ParentSeq: seq, ParentOid: oid, Name: name},
			wire.OpRename: &wirepb.RenameRequest{Caller: who, FromSeq: seq, FromOid: oid, FromName: f.Name, ToSeq: seq, ToOid: oid, ToName: name},
		} {
			s.ask(wire.Header{Op: op}, body, status.Invalid)
			n++
		}
	}
	s.ask(wire.Header{Op: wire.OpUnlink}, unlinkOf("f"), status.OK)
	s.rootIsEmpty()
	return n
}

func (s *siege) versions() int {
	for _, v := range []uint32{wire.Version + 2, 1<<32 - 1} {
		_, err := s.foe.connect("MGS", func(r *wirepb.ConnectRequest) { r.Version = v })
		if !errors.Is(err, status.Refused) || !strings.Contains(err.Error(), fmt.Sprint(v)) {
			s.t.Fatalf("version %d: %v", v, err)
		}
	}
	return 2
}
