package client

import (
	"context"
	"encoding/binary"
	"errors"
	"log/slog"
	"math/rand/v2"
	"slices"
	"strconv"
	"sync"
	"testing"

	"github.com/strakefs/strake/fs/env"
	"github.com/strakefs/strake/fs/fid"
	"github.com/strakefs/strake/fs/mdc"
	"github.com/strakefs/strake/fs/rpc"
	"github.com/strakefs/strake/fs/wire"
	"github.com/strakefs/strake/fs/wire/wirepb"
)

// pagedDir is an MDT with one directory, whose entries are named after their cookies. A page has pageEntries of them at most.
type pagedDir struct {
	quotaMaster
	pageEntries int

	mu      sync.Mutex
	cookies []uint64 // sorted; guarded by mu
}

func (m *pagedDir) Connect(ctx context.Context, c *rpc.Conn, q *wirepb.ConnectRequest) (rpc.Session, *wirepb.ConnectReply, error) {
	_, r, err := m.quotaMaster.Connect(ctx, c, q)
	return m, r, err
}

func (m *pagedDir) Serve(_ *env.Env, c *rpc.Call) error {
	if c.Header.Op != wire.OpReaddir {
		return nil
	}
	var q wirepb.ReaddirRequest
	if err := c.Decode(&q); err != nil {
		return err
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	from, _ := slices.BinarySearch(m.cookies, q.Cookie+1)
	page := m.cookies[from:min(from+m.pageEntries, len(m.cookies))]
	for _, cookie := range page {
		b, err := (&wirepb.Dirent{Cookie: cookie, Name: strconv.AppendUint(nil, cookie, 10), Seq: uint64(fid.SeqFirst), Oid: 1}).MarshalVT()
		if err != nil {
			return err
		}
		c.ReplyBulk = append(binary.AppendUvarint(c.ReplyBulk, uint64(len(b))), b...)
	}
	c.Reply = &wirepb.ReaddirReply{Count: uint32(len(page)), Eof: from+len(page) == len(m.cookies)}
	return nil
}

func (m *pagedDir) remove(cookie uint64) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.cookies = slices.DeleteFunc(m.cookies, func(c uint64) bool { return c == cookie })
}

// opener returns a function that opens the directory.
func (m *pagedDir) opener(t *testing.T) func() *Dir {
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
	if err == nil {
		err = i.Connect(t.Context())
	}
	if err != nil {
		t.Fatal(err)
	}
	c := bareClient(mdc.New(mdc.Options{Import: i, Log: slog.New(slog.DiscardHandler)}), nil)
	t.Cleanup(func() {
		ctx := context.Background()
		if err := errors.Join(c.mdts.First().MDC.Close(ctx), i.Close(ctx), s.Close(ctx)); err != nil {
			t.Error(err)
		}
		served.Wait()
	})
	c.entries.New = func() any { return new(mdc.Entry) }
	buf := make([]byte, 4096)
	return func() *Dir { return &Dir{c: c, f: fid.Root, buf: slices.Clone(buf)} }
}

// crowdedCookies are those of a directory whose buckets have 1 to most entries, the first and the last bucket among them.
func crowdedCookies(most int) []uint64 {
	cookies := []uint64{1, 2, 128}
	for i := range uint64(40) {
		for j := range 1 + i%uint64(most) {
			cookies = append(cookies, (1+i)<<bucketShift|j<<7)
		}
	}
	return append(cookies, 1<<63-256, 1<<63-128)
}

func TestNarrowListingHasEveryEntryOnce(t *testing.T) {
	for _, c := range []struct {
		name            string
		bucketMost      int
		reopen, removes bool
	}{
		{name: "one handle", bucketMost: 4},
		{name: "one handle, entries are removed as they are read", bucketMost: 4, removes: true},
		{name: "a new handle for each read", bucketMost: 4, reopen: true},
		{name: "a new handle for each read, entries are removed", bucketMost: 2, reopen: true, removes: true},
		{name: "buckets too full for 31 bits", bucketMost: 7, reopen: true},
	} {
		t.Run(c.name, func(t *testing.T) {
			seed := rand.Uint64()
			t.Logf("seed %d", seed)
			random, want := rand.New(rand.NewPCG(seed, 0)), crowdedCookies(c.bucketMost)
			m := &pagedDir{pageEntries: 5 + random.IntN(5), cookies: slices.Clone(want)}
			open := m.opener(t)
			var got []uint64
			for d, position := open(), uint64(0); len(got) <= len(want); {
				if c.reopen {
					d = open()
				}
				var cookies, positions []uint64
				room := 1 + random.IntN(6)
				err := d.ReadNarrow(t.Context(), position, false, func(e *mdc.Dirent, _ bool) bool {
					if len(cookies) == room {
						return false
					}
					cookie, _ := strconv.ParseUint(string(e.Name), 10, 64)
					cookies, positions = append(cookies, cookie), append(positions, e.Cookie)
					return true
				})
				if err != nil {
					t.Fatal(err)
				}
				if len(cookies) == 0 {
					break
				}
				if most := slices.Max(positions); most > positionMax && c.bucketMost <= 4 {
					t.Fatalf("position %#x", most)
				}
				taken := 1 + random.IntN(len(cookies)) // The kernel passes on what fits the program's buffer.
				got, position = append(got, cookies[:taken]...), positions[taken-1]
				for _, cookie := range cookies[:taken] {
					if c.removes {
						m.remove(cookie)
					}
				}
			}
			if !slices.Equal(got, want) {
				t.Errorf("listed %x\nwant %x", got, want)
			}
		})
	}
}
