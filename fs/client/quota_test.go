package client

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/strakefs/strake/fs/env"
	"github.com/strakefs/strake/fs/fid"
	"github.com/strakefs/strake/fs/mdc"
	"github.com/strakefs/strake/fs/rpc"
	"github.com/strakefs/strake/fs/status"
	"github.com/strakefs/strake/fs/virtual"
	"github.com/strakefs/strake/fs/wire"
	"github.com/strakefs/strake/fs/wire/wirepb"
)

// quotaMaster answers questions of quota as a test says.
type quotaMaster struct {
	answer func(q *wirepb.QuotactlRequest) (*wirepb.QuotactlReply, error)

	mu   sync.Mutex
	last *wirepb.QuotactlRequest // guarded by mu
}

func (m *quotaMaster) Connect(context.Context, *rpc.Conn, *wirepb.ConnectRequest) (rpc.Session, *wirepb.ConnectReply, error) {
	return m, &wirepb.ConnectReply{Version: wire.Version, Generation: 1, Instance: 1, MaxRpcsInFlight: 16, BrwSize: wire.BulkMax}, nil
}
func (m *quotaMaster) LastCommitted() wire.Transno { return 0 }
func (m *quotaMaster) Generation() uint64          { return 1 }
func (m *quotaMaster) Disconnected(*rpc.Conn)      {}
func (m *quotaMaster) Serve(_ *env.Env, c *rpc.Call) error {
	if c.Header.Op != wire.OpQuotactl {
		return status.NotSystem
	}
	q := new(wirepb.QuotactlRequest)
	if err := c.Decode(q); err != nil {
		return err
	}
	m.mu.Lock()
	m.last = q
	m.mu.Unlock()
	p, err := m.answer(q)
	if err == nil {
		c.Reply = p
	}
	return err
}

// asked returns the last question.
func (m *quotaMaster) asked() *wirepb.QuotactlRequest {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.last
}

// quotaClient is a client that knows the master and nothing else.
func quotaClient(t *testing.T, m *quotaMaster) *Client {
	t.Helper()
	net := rpc.NewPipe()
	s := rpc.NewServer(rpc.ServerOptions{Find: func(string) (rpc.Target, error) { return m, nil }})
	l, err := net.Listen("mdt")
	if err != nil {
		t.Fatal(err)
	}
	var served sync.WaitGroup
	served.Go(func() { _ = s.Serve(l) })
	i, err := rpc.NewImport(rpc.ImportOptions{Transport: net, Addresses: []string{"mdt"}, FSName: "strake", Target: "strake-MDT0000",
		UUID: [16]byte{1}, Kind: rpc.KindClient})
	if err != nil {
		t.Fatal(err)
	}
	if err := i.Connect(t.Context()); err != nil {
		t.Fatal(err)
	}
	c := bareClient(mdc.New(mdc.Options{Import: i, Log: slog.New(slog.DiscardHandler)}), nil)
	t.Cleanup(func() {
		ctx, cancel := context.WithTimeout(context.Background(), 5*time.Second)
		defer cancel()
		if err := errors.Join(c.mdts.First().MDC.Close(ctx), i.Close(ctx), s.Close(ctx)); err != nil {
			t.Error(err)
		}
		served.Wait()
	})
	return c
}

// TestQuotaListFitsValues: a list whose answer would be too large for a value is cut, and going on with next gives every id once.
func TestQuotaListFitsValues(t *testing.T) {
	const ids, osts = 100, 30
	m := &quotaMaster{answer: func(q *wirepb.QuotactlRequest) (*wirepb.QuotactlReply, error) {
		p := &wirepb.QuotactlReply{}
		for id := q.Id; id <= min(q.Last, ids-1); id++ {
			if uint32(len(p.Reports)) == q.Limit {
				p.More, p.Next = true, id
				break
			}
			r := &wirepb.QuotaReport{Id: id, Bytes: 1 << 60, Limits: &wirepb.QuotaLimits{BlockHard: 1 << 61}}
			for i := range osts {
				r.Targets = append(r.Targets, &wirepb.QuotaTarget{Name: fmt.Appendf(nil, "strake-OST%04x", i), Bytes: 1 << 55, GrantedBytes: 1 << 56})
			}
			p.Reports = append(p.Reports, r)
		}
		return p, nil
	}}
	c := quotaClient(t, m)
	q := virtual.QuotaQuery{About: virtual.QuotaList, Kind: virtual.QuotaGroup, Last: virtual.IDMax, Targets: true}
	next, cut := uint32(0), false
	for more := true; more; {
		q.ID = next
		b, err := c.GetVirtual(t.Context(), &mdc.Caller{}, fid.Root, q.Name(), []byte("x"))
		if err != nil || len(b) > virtual.ValueMax+1 {
			t.Fatalf("%d bytes: %v", len(b), err)
		}
		var a virtual.QuotaAnswer
		if err := json.Unmarshal(b[1:], &a); err != nil {
			t.Fatal(err)
		}
		for _, r := range a.Reports {
			if r.ID != next || len(r.Targets) != osts || r.Bytes != 1<<60 || r.Limits.BlockHard != 1<<61 || r.Targets[1].GrantedBytes != 1<<56 {
				t.Fatalf("%+v in place of %d", r, next)
			}
			next++
		}
		cut = cut || a.More && uint32(len(a.Reports)) < m.asked().Limit
		if more = a.More; more && a.Next != next {
			t.Fatalf("goes on with %d, not %d", a.Next, next)
		}
	}
	if next != ids || !cut {
		t.Errorf("%d ids came, cut: %v", next, cut)
	}
}

func TestSetQuota(t *testing.T) {
	m := &quotaMaster{answer: func(*wirepb.QuotactlRequest) (*wirepb.QuotactlReply, error) { return &wirepb.QuotactlReply{}, nil }}
	c := quotaClient(t, m)
	for _, v := range []struct {
		name, value string
		want        *wirepb.QuotactlRequest
	}{
		{"id.usr.5", `{"block_soft":0,"inode_hard":9}`, &wirepb.QuotactlRequest{Cmd: 3, Kind: 1, Id: 5, Valid: 1 | 8, Limits: &wirepb.QuotaLimits{InodeHard: 9}}},
		{"id.prj.5", ``, &wirepb.QuotactlRequest{Cmd: 6, Kind: 3, Id: 5}},
		{"grace.grp", `{"block_grace":60}`, &wirepb.QuotactlRequest{Cmd: 5, Kind: 2, Valid: 16, Limits: &wirepb.QuotaLimits{BlockGrace: 60}}},
		{"default.usr", `{"block_hard":4096,"inode_soft":1}`, &wirepb.QuotactlRequest{Cmd: 8, Kind: 1, Valid: 2 | 4, Limits: &wirepb.QuotaLimits{BlockHard: 4096, InodeSoft: 1}}},
	} {
		if err := c.SetVirtual(t.Context(), &mdc.Caller{}, fid.Root, virtual.Quota+v.name, []byte(v.value)); err != nil {
			t.Fatalf("%s: %v", v.name, err)
		}
		got := m.asked()
		got.Caller = nil
		if got.String() != v.want.String() {
			t.Errorf("%s: %v, want %v", v.name, got, v.want)
		}
	}
	before := m.asked()
	for name, value := range map[string]string{
		"id.usr.5": `{}`, "id.usr.6": `{"block_sort":1}`, "id.usr.7": `{"block_soft":-1}`, "id.usr.8": `{"block_soft":1}{}`, "grace.usr": `{"block_grace":9223372036854775808}`,
		"list.usr.1-2": `{"block_soft":1}`, "id.usr.5.targets": `{"block_soft":1}`, "default.usr": ``,
	} {
		err := c.SetVirtual(t.Context(), &mdc.Caller{}, fid.Root, virtual.Quota+name, []byte(value))
		if k := status.Of(err); k != status.Invalid && k != status.NotSupport {
			t.Errorf("%s = %s: %v", name, value, err)
		}
	}
	if m.asked() != before {
		t.Errorf("the master was asked: %v", m.asked())
	}
	c.opts.ReadOnly = true
	if err := c.SetVirtual(t.Context(), &mdc.Caller{}, fid.Root, virtual.Quota+"id.usr.5", nil); !errors.Is(err, status.ReadOnly) {
		t.Errorf("on a read-only mount: %v", err)
	}
}

// TestQuotaRefusal: what the master refuses is the caller's error.
func TestQuotaRefusal(t *testing.T) {
	c := quotaClient(t, &quotaMaster{answer: func(*wirepb.QuotactlRequest) (*wirepb.QuotactlReply, error) { return nil, status.Perm }})
	if _, err := c.GetVirtual(t.Context(), &mdc.Caller{}, fid.Root, virtual.Quota+"id.usr.5", nil); !errors.Is(err, status.Perm) {
		t.Error(err)
	}
	if _, err := c.GetVirtual(t.Context(), &mdc.Caller{}, fid.Root, virtual.Quota+strings.Repeat("x", 9), nil); !errors.Is(err, status.NoData) {
		t.Error(err)
	}
}

// TestStatfsOfAProject: a limit is the whole; what is left is never more than the file system has.
func TestStatfsOfAProject(t *testing.T) {
	whole := Statfs{Total: 1000, Free: 500, Avail: 400, Inodes: 100, FreeInodes: 50}
	for name, c := range map[string]struct {
		reply *wirepb.StatfsReply
		want  Statfs
	}{
		"no limit":     {&wirepb.StatfsReply{ProjectBytesUsed: 7}, whole},
		"space":        {&wirepb.StatfsReply{ProjectBytes: 300, ProjectBytesUsed: 100}, Statfs{Total: 300, Free: 200, Avail: 200, Inodes: 100, FreeInodes: 50}},
		"over":         {&wirepb.StatfsReply{ProjectBytes: 300, ProjectBytesUsed: 301}, Statfs{Total: 300, Inodes: 100, FreeInodes: 50}},
		"nearly full":  {&wirepb.StatfsReply{ProjectBytes: 900}, Statfs{Total: 900, Free: 500, Avail: 400, Inodes: 100, FreeInodes: 50}},
		"beyond disks": {&wirepb.StatfsReply{ProjectBytes: 1 << 40, ProjectInodes: 1 << 40}, whole},
		"inodes":       {&wirepb.StatfsReply{ProjectInodes: 10, ProjectInodesUsed: 4}, Statfs{Total: 1000, Free: 500, Avail: 400, Inodes: 10, FreeInodes: 6}},
	} {
		got := whole
		if got.limit(c.reply); got != c.want {
			t.Errorf("%s: %+v, want %+v", name, got, c.want)
		}
	}
}
