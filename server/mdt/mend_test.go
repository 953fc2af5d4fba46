package mdt

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/strakefs/strake/fs/env"
	"github.com/strakefs/strake/fs/fid"
	"github.com/strakefs/strake/fs/layout"
	"github.com/strakefs/strake/fs/ldlm"
	"github.com/strakefs/strake/fs/rpc"
	"github.com/strakefs/strake/fs/status"
	"github.com/strakefs/strake/fs/wire"
	"github.com/strakefs/strake/fs/wire/wirepb"
	"github.com/strakefs/strake/internal/rules/posix"
	"github.com/strakefs/strake/store"
)

// running is a tree like broken's on a target that runs, with a tool's connection.
type running struct {
	*broken
	c    *cluster
	tool *client
}

func newRunning(t *testing.T) *running {
	c := newCluster(t)
	b := &broken{t: t, dev: c.kv, tb: TablesAt(2), fids: map[string]fid.FID{}}
	r := &running{broken: b, c: c, tool: c.client(func(o *rpc.ImportOptions) { o.Kind = rpc.KindTool })}
	b.fill(c.client())
	return r
}

// ask sends problems to the target.
func (r *running) ask(problems ...*wirepb.Problem) *wirepb.RepairReply {
	r.t.Helper()
	reply := &wirepb.RepairReply{}
	if err := r.tool.do(wire.OpRepair, &wirepb.RepairRequest{Problems: problems}, reply); err != nil {
		r.t.Fatalf("repair: %v", err)
	}
	if len(reply.Done) != len(problems) || len(reply.Left) != len(problems) {
		r.t.Fatalf("%d problems, %d answers", len(problems), len(reply.Done))
	}
	return reply
}

// mendRunning repairs in rounds, as server/check does.
func (r *running) mendRunning() {
	r.t.Helper()
	var last string
	for range 12 {
		problems := problemsOf(r.t, r.dev, r.tb, checkKey)
		problems = slices.DeleteFunc(problems, func(p *Problem) bool { return !p.Settled || p.Lost })
		if len(problems) == 0 {
			return
		}
		if slices.ContainsFunc(problems, (*Problem).Structural) {
			problems = slices.DeleteFunc(problems, func(p *Problem) bool { return !p.Structural() })
		}
		var ask []*wirepb.Problem
		for _, p := range problems {
			table := ""
			if p.RecordKey != "" {
				table = testSpecs()[p.Table].Name
			}
			ask = append(ask, p.Wire(table))
		}
		reply := r.ask(ask...)
		last = fmt.Sprintf("%s: %q, left %q", problems[0].Kind, reply.Done, reply.Left)
	}
	r.t.Errorf("after repairs: %v; the last: %s", r.kinds(), last)
}

// work has a client do all kinds of things in folders until stop is closed. None may fail.
func (r *running) work(cl *client, stop chan struct{}, folders ...fid.FID) error {
	for n := 0; ; n++ {
		select {
		case <-stop:
			return nil
		default:
		}
		p, q := folders[n%len(folders)], folders[(n+1)%len(folders)]
		a, b := fmt.Sprintf("w%x.%d", cl.uuid[:2], n), fmt.Sprintf("v%x.%d", cl.uuid[:2], n)
		made, err := cl.make(root, p, a, reg|0o644, withOpen(posix.OWronly))
		if err != nil {
			return fmt.Errorf("create %s: %w", a, err)
		}
		f := fidOf(made.Attr)
		_, link := cl.link(root, f, q, b+"l")
		_, move := cl.rename(root, p, a, q, b, 0)
		_, gone := cl.unlink(root, q, b, false)
		_, gone2 := cl.unlink(root, q, b+"l", false) // It is open now, and has no name.
		_, seen := cl.getattr(f)
		if err := errors.Join(link, move, gone, gone2, seen, cl.closeFile(f, made.Handle, nil)); err != nil {
			return err
		}
		d, err := cl.make(root, p, a+"d", dir|0o755)
		if err != nil {
			return err
		}
		if _, err := cl.rename(root, p, a+"d", q, b+"d", 0); err != nil {
			return err
		}
		if _, err := cl.unlink(root, q, b+"d", true); err != nil {
			return fmt.Errorf("rmdir of %v: %w", fidOf(d.Attr), err)
		}
	}
}

// TestEveryDamageIsMendedWhileClientsWork: a target that runs mends all that one at rest is mended of. Who works meanwhile meets no error, who has
// cached what is mended is called back, and afterwards nothing is wrong on the disk either.
func TestEveryDamageIsMendedWhileClientsWork(t *testing.T) {
	for name, c := range damages() {
		t.Run(name, func(t *testing.T) {
			r := newRunning(t)
			caches := r.c.holding()
			for _, f := range r.fids {
				if _, err := caches.getattr(f); err != nil {
					t.Fatal(err)
				}
			}
			other := r.c.client()
			one, two := other.must(fid.Root, "one", dir|0o755), other.must(fid.Root, "two-", dir|0o755)
			if err := r.dev.WaitCommitted(context.Background(), r.dev.Last()); err != nil {
				t.Fatal(err)
			}
			c.damage(r.broken)
			stop := make(chan struct{})
			var busy sync.WaitGroup
			for range 2 {
				cl := r.c.client()
				mine := cl.must(one, fmt.Sprint(clientNumber.Load()), dir|0o755)
				busy.Go(func() {
					if err := r.work(cl, stop, mine, two); err != nil {
						t.Errorf("a client that works: %v", err)
					}
				})
			}
			r.mendRunning()
			close(stop)
			busy.Wait()
			r.mendRunning() // What was not settled.
			if got := r.kinds(); strings.Join(got, " ") != lostAfter(name) {
				t.Errorf("after it: %v", got)
			}
			r.c.restart(false)
			r.dev = r.c.kv
			if got := r.kinds(); strings.Join(got, " ") != lostAfter(name) {
				t.Errorf("after a restart: %v", got)
			}
		})
	}
}

// tables is all that is on the device, but for who is connected.
func (r *running) tables() string {
	r.t.Helper()
	var b strings.Builder
	for i, s := range testSpecs() {
		if s.Name == "clients" || s.Name == "reply_slots" {
			continue
		}
		err := r.dev.Scan(env.New(), store.Table(i), nil, nil, func(k, v []byte) bool {
			fmt.Fprintf(&b, "%s %x %x\n", s.Name, k, v)
			return true
		})
		if err != nil {
			r.t.Fatal(err)
		}
	}
	return b.String()
}

// TestRepairChangesNothingThatIsRight: whatever problems a tool names, of files that are open without a name, of folders, entries and records, a target
// that has none changes nothing.
func TestRepairChangesNothingThatIsRight(t *testing.T) {
	r := newRunning(t)
	cl := r.c.client()
	open, err := cl.make(root, fid.Root, "open", reg|0o644, withOpen(posix.OWronly))
	if err != nil {
		t.Fatal(err)
	}
	if _, err := cl.unlink(root, fid.Root, "open", false); err != nil {
		t.Fatal(err)
	}
	tmp, err := cl.make(root, fid.Root, "", reg|0o644, withOpen(posix.OWronly), func(m *wirepb.CreateRequest) { m.Tmpfile = true })
	if err != nil {
		t.Fatal(err)
	}
	r.fids["open"], r.fids["tmp"], r.fids["root"] = fidOf(open.Attr), fidOf(tmp.Attr), fid.Root
	r.fids["nobody"] = fid.FID{Seq: fid.SeqFirst + 9, OID: 5}
	var all []*wirepb.Problem
	kinds := []ProblemKind{ProblemRecord, ProblemDangling, ProblemEntry, ProblemPlace, ProblemEntryType, ProblemNoFolder, ProblemNotFolder, ProblemLost,
		ProblemCircle, ProblemNames, ProblemNlink, ProblemEntries, ProblemStamp, ProblemOrphan, ProblemXattr, ProblemRoot, ProblemUsage, ProblemLog}
	for _, k := range kinds {
		for _, f := range r.fids {
			all = append(all, (&Problem{Kind: k, FID: f}).Wire(""))
		}
		for i, s := range testSpecs() {
			err := r.dev.Scan(env.New(), store.Table(i), nil, nil, func(key, v []byte) bool {
				p := &Problem{Kind: k, RecordKey: string(key)}
				if e, err := DecodeEntry(key, v); err == nil && s.Name == "dirent" {
					p.Folder, p.Name, p.Cookie, p.FID = e.Folder, e.Name, e.Cookie, e.Child
				} else if f, err := fid.FromKey(key); err == nil && len(key) >= fid.KeySize {
					p.FID = f
				}
				all = append(all, p.Wire(s.Name))
				return true
			})
			if err != nil {
				t.Fatal(err)
			}
		}
	}
	l := layoutOf(t, r, r.fids["file"])
	for _, k := range []ProblemKind{ProblemOrphanObject, ProblemObjectRecord} {
		s := l.Components[0].Stripes[0]
		all = append(all, &wirepb.Problem{Kind: []byte(k), Ost: uint32(s.OST), Object: &wirepb.Object{Group: s.Object.Group, Id: s.Object.ID}, Size: 7, Name: []byte("x")})
	}
	before := r.tables()
	for len(all) > 0 {
		n := min(len(all), RepairMax)
		r.ask(all[:n]...)
		all = all[n:]
	}
	if after := r.tables(); after != before {
		was, is := strings.Split(before, "\n"), strings.Split(after, "\n")
		for _, line := range is {
			if !slices.Contains(was, line) {
				t.Errorf("new: %s", line)
			}
		}
		for _, line := range was {
			if !slices.Contains(is, line) {
				t.Errorf("gone: %s", line)
			}
		}
	}
	_, err = r.c.client(), r.c.client().do(wire.OpRepair, &wirepb.RepairRequest{}, nil)
	wantKind(t, "a client's repair", err, status.Perm)
	err = r.tool.do(wire.OpRepair, &wirepb.RepairRequest{Problems: make([]*wirepb.Problem, RepairMax+1)}, nil)
	wantKind(t, "too many problems", err, status.Invalid)
}

func layoutOf(t *testing.T, r *running, f fid.FID) *layout.Layout {
	t.Helper()
	v, err := r.dev.Get(env.New(), r.tb.Inode, f.AppendKey(nil))
	if err != nil {
		t.Fatal(err)
	}
	n, err := DecodeInode(f.AppendKey(nil), bytes.Clone(v))
	if err != nil || n.Layout == nil {
		t.Fatalf("%+v %v", n, err)
	}
	return n.Layout
}

// TestObjectsOfNobodyAreMended: what the MDT does about objects that a checker has found: one with bytes gets a file, an empty one goes, and the OSTs hear
// whose objects are.
func TestObjectsOfNobodyAreMended(t *testing.T) {
	r := newRunning(t)
	caches := r.c.holding()
	if _, err := caches.list(fid.Root, 1<<16, true, nil); err != nil {
		t.Fatal(err)
	}
	object := func(id uint64) *wirepb.Problem {
		return &wirepb.Problem{Kind: []byte(ProblemOrphanObject), Ost: 1, Object: &wirepb.Object{Id: id}, Name: fmt.Appendf(nil, "found%d", id), Uid: 7}
	}
	full := object(4711)
	full.Size = 70_000
	file := r.fids["file"]
	reply := r.ask(full, object(4712), &wirepb.Problem{Kind: []byte(ProblemObjectIDs), Seq: uint64(file.Seq), Oid: file.OID})
	for i := range reply.Done {
		if len(reply.Done[i]) == 0 || len(reply.Left[i]) > 0 {
			t.Errorf("problem %d: %q, left %q", i, reply.Done[i], reply.Left[i])
		}
	}
	if caches.h.recalled()[ldlm.InodeRes(fid.Root)] == 0 {
		t.Error("lost+found was made, and who had the root folder's names was not told")
	}
	lost, err := r.c.client().lookup(root, fid.Root, "lost+found")
	if err != nil {
		t.Fatal(err)
	}
	found, err := caches.lookup(root, fidOf(lost.Attr), "found4711")
	if err != nil {
		t.Fatal(err)
	}
	if a := found.Attr; a.Uid != 7 || a.SizeValid {
		t.Errorf("%+v", a)
	}
	l := layoutOf(t, r, file)
	s := l.Components[0].Stripes[0]
	c := r.c
	eventually(t, "the OSTs are told", func() bool {
		c.osts[1].mu.Lock()
		owner := c.osts[1].owners[4711]
		c.osts[1].mu.Unlock()
		c.osts[s.OST].mu.Lock()
		mine := c.osts[s.OST].owners[s.Object.ID]
		c.osts[s.OST].mu.Unlock()
		return c.osts[1].isDestroyed(4712) && owner != nil && fid.Seq(owner.Object.OwnerSeq) == fidOf(found.Attr).Seq && mine != nil && mine.Object.OwnerOid == file.OID
	})
	if p := r.kinds(); len(p) > 0 {
		t.Errorf("after it: %v", p)
	}
}
