package mdt

import (
	"slices"
	"testing"

	"github.com/strakefs/strake/fs/fid"
	"github.com/strakefs/strake/fs/rpc"
	"github.com/strakefs/strake/fs/status"
	"github.com/strakefs/strake/fs/wire"
	"github.com/strakefs/strake/fs/wire/wirepb"
	"github.com/strakefs/strake/internal/rules/posix"
)

// closedSmall makes a closed file with size bytes 'x' on the MDT.
func (cl *client) closedSmall(name string, size int) fid.FID {
	cl.t.Helper()
	f, handle := cl.small(name, smallEnd)
	r := lastOf(f, handle, bytesAt(0, size, 'x'))
	r.Size, r.Valid = uint64(size), sizeAndTimes
	r.SetattrGen = got(cl.getattr(f))(cl.t).Attr.SetattrGen
	got(cl.bring(r))(cl.t)
	return f
}

func aheadOf(f fid.FID, handle uint64, room uint32) *wirepb.AheadFile {
	return &wirepb.AheadFile{Seq: uint64(f.Seq), Oid: f.OID, Handle: wire.ClientHandle | handle, DataRoom: room}
}

func (c *cluster) wantHandles(handles, orphans int64) {
	c.t.Helper()
	if h, o := c.h.stats.opens.Load(), c.h.ns.Orphans.Load(); h != handles || o != orphans {
		c.t.Errorf("%d handles and %d orphans, want %d and %d", h, o, handles, orphans)
	}
}

// TestOpenAheadTwice: it opens what it may, and a repetition gets the same reply and opens nothing more.
func TestOpenAheadTwice(t *testing.T) {
	c := newCluster(t)
	cl := c.client()
	f, large := cl.closedSmall("f", 3), cl.closedSmall("large", 11)
	written, _ := cl.small("written", smallEnd)
	cases := []struct {
		name   string
		file   *wirepb.AheadFile
		opened bool
		size   uint32
	}{
		{"readable", aheadOf(f, 1, 10), true, 3},
		{"larger than its room", aheadOf(large, 2, 10), true, 0},
		{"another file's handle", aheadOf(large, 1, 20), false, 0},
		{"unreadable", aheadOf(cl.must(fid.Root, "private", reg|0o600), 3, 10), false, 0},
		{"directory", aheadOf(fid.Root, 4, 10), false, 0},
		{"absent", aheadOf(cl.next(), 5, 10), false, 0},
		{"being written", aheadOf(written, 6, 10), false, 0},
	}
	q := &wirepb.OpenAheadRequest{Caller: who{uid: 1000, gid: 1000}.pb()}
	for _, x := range cases {
		q.Files = append(q.Files, x.file)
	}
	for range 2 {
		var reply wirepb.OpenAheadReply
		r := rpc.Request{Op: wire.OpOpenAhead, Body: q, Reply: &reply, Into: make([]byte, 100)}
		if err := cl.send(&r); err != nil || string(r.Into[:r.N]) != "xxx" {
			t.Fatalf("bulk %q: %v", r.Into[:r.N], err)
		}
		for i, x := range cases {
			if opened := len(reply.Entries[i]) > 0; opened != x.opened || reply.DataSizes[i] != x.size {
				t.Errorf("%s: opened %v, with %d bytes", x.name, opened, reply.DataSizes[i])
			}
		}
		c.wantHandles(3, 0)
	}
	wantKind(t, "close", cl.closeFile(f, q.Files[0].Handle, nil), status.OK)
	got(cl.unlink(root, fid.Root, "f", false))(t)
	c.wantHandles(2, 0)
}

func TestOpenAheadBadRequests(t *testing.T) {
	c := newCluster(t)
	cl := c.client()
	f := cl.closedSmall("f", 3)
	one := []*wirepb.AheadFile{aheadOf(f, 1, 10)}
	for name, q := range map[string]*wirepb.OpenAheadRequest{
		"for writing":         {Files: one, Flags: posix.ORdwr},
		"truncating":          {Files: one, Flags: posix.OTrunc},
		"too many files":      {Files: slices.Repeat(one, wire.AheadFilesMax+1)},
		"too many bytes":      {Files: []*wirepb.AheadFile{one[0], aheadOf(f, 2, wire.AheadBytesMax)}},
		"a sum of 2^32 bytes": {Files: []*wirepb.AheadFile{aheadOf(f, 1, 1<<31), aheadOf(f, 2, 1<<31)}},
		"a handle of the MDT": {Files: []*wirepb.AheadFile{one[0], {Seq: uint64(f.Seq), Oid: f.OID, Handle: 7}}},
	} {
		q.Caller = root.pb()
		wantKind(t, name, cl.do(wire.OpOpenAhead, q, &wirepb.OpenAheadReply{}), status.Protocol)
	}
	c.wantHandles(0, 0)
}
