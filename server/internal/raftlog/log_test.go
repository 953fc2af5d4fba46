package raftlog

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"math"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"testing"

	"go.etcd.io/raft/v3"
	pb "go.etcd.io/raft/v3/raftpb"
	"google.golang.org/protobuf/proto"
)

func must(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// model is a log beside what it must hold.
type model struct {
	t   testing.TB
	log *Log
	// entries go by index. Those up to droppable may be gone.
	entries                                   map[uint64]*pb.Entry
	term, droppable, checkpoint, commit, last uint64
}

func newModel(t testing.TB) *model {
	m := &model{t: t, entries: map[uint64]*pb.Entry{1: {Term: new(uint64(1))}}, term: 1, droppable: 1, commit: 1, last: 1}
	var err error
	m.log, err = Create(t.TempDir(), m.snapshot())
	must(t, err)
	t.Cleanup(func() { m.log.Close() })
	return m
}

func (m *model) snapshot() *pb.Snapshot {
	m.checkpoint = m.commit
	return &pb.Snapshot{Metadata: &pb.SnapshotMetadata{Index: new(m.commit), Term: m.entries[m.commit].Term}}
}

func (m *model) save(count uint64) {
	var entries []*pb.Entry
	for range count {
		m.last++
		m.entries[m.last] = &pb.Entry{Index: new(m.last), Term: new(m.term), Data: fmt.Append(nil, m.last, " of term ", m.term)}
		entries = append(entries, m.entries[m.last])
	}
	must(m.t, m.log.Save(&pb.HardState{Term: new(m.term), Vote: new(m.term % 3), Commit: new(m.commit)}, entries))
}

func (m *model) reopen() {
	m.t.Helper()
	must(m.t, m.log.Close())
	log, err := Open(m.log.dir.Name())
	must(m.t, err)
	m.log = log
}

func (m *model) check() {
	m.t.Helper()
	base, last := m.log.Bounds()
	hard, checkpoint := m.log.HardState(), m.log.Checkpoint().GetMetadata().GetIndex()
	if base > m.droppable || last != m.last || checkpoint != m.checkpoint || hard.GetTerm() != m.term || hard.GetVote() != m.term%3 || hard.GetCommit() != m.commit {
		m.t.Fatalf("entries (%d, %d], checkpoint %d, %v; want (%d, %d], %d, term %d, commit %d", base, last, checkpoint, hard, m.droppable, m.last, m.checkpoint, m.term, m.commit)
	}
	entries, err := m.log.Entries(base+1, last+1, math.MaxUint64)
	must(m.t, err)
	for i := base; i <= last; i++ {
		if term, err := m.log.Term(i); err != nil || term != m.entries[i].GetTerm() || i > base && !bytes.Equal(entries[i-base-1].Data, m.entries[i].Data) {
			m.t.Fatalf("entry %d of (%d, %d] has term %d (%v), want %v", i, base, last, term, err, m.entries[i])
		}
	}
	_, below := m.log.Entries(base, base+1, 0)
	if _, above := m.log.Term(last + 1); below != raft.ErrCompacted || above != raft.ErrUnavailable {
		m.t.Fatalf("outside the bounds: %v, %v", below, above)
	}
}

func TestModel(t *testing.T) {
	seed, err := strconv.ParseUint(os.Getenv("STRAKE_SEED"), 10, 64)
	if err != nil {
		seed = rand.Uint64()
	}
	t.Logf("STRAKE_SEED=%d", seed)
	m, random, steps := newModel(t), rand.New(rand.NewPCG(seed, 0)), 300
	if os.Getenv("STRAKE_SOAK") != "" {
		steps = 20_000
	}
	m.save(1)
	for range steps {
		switch draw := random.IntN(40); {
		case draw < 6:
			m.save(1 + random.Uint64N(5))
		case draw < 11:
			m.commit += random.Uint64N(m.last - m.commit + 1)
			m.save(1)
		case draw < 17: // Another leader overwrites a suffix.
			m.term, m.last = m.term+1, m.commit+random.Uint64N(m.last-m.commit+1)
			m.save(1 + random.Uint64N(3))
		case draw < 18: // a vote
			m.term++
			m.save(0)
		case draw < 25:
			must(t, m.log.Rotate(m.snapshot()))
		case draw < 34:
			index := m.droppable + random.Uint64N(20)
			m.droppable = min(index, m.checkpoint)
			_, err := m.log.DropSegment(index)
			must(t, err)
		case draw < 35:
			m.commit += 1 + random.Uint64N(10)
			m.last, m.droppable, m.entries[m.commit] = m.commit, m.commit, &pb.Entry{Term: new(m.term)}
			must(t, m.log.Reset(m.snapshot()))
		default:
			m.reopen()
		}
		m.check()
	}
}

func TestTornTailAgainstDamage(t *testing.T) {
	flip := func(b []byte, at int64) []byte { b[at] ^= 1; return b }
	// The last frame of the segment that is harmed lies in [from, to), and its seal follows.
	for _, c := range []struct {
		name    string
		segment uint64
		want    error
		harm    func(b []byte, from, to int64) []byte
	}{
		{"cut in the header", 3, nil, func(b []byte, from, _ int64) []byte { return b[:from+10] }},
		{"cut in the records", 3, nil, func(b []byte, _, to int64) []byte { return b[:to-1] }},
		{"only the end written", 3, nil, func(b []byte, from, to int64) []byte { clear(b[from : from+20]); return b[:to] }},
		{"sealed frame flipped", 3, ErrDamaged, func(b []byte, _, to int64) []byte { return flip(b, to-1) }},
		{"length flipped", 3, ErrDamaged, func(b []byte, from, _ int64) []byte { return flip(b, from+12) }},
		{"earlier frame flipped", 3, ErrDamaged, func(b []byte, from, to int64) []byte { return flip(b, from-1)[:to] }},
		{"salt flipped", 3, ErrDamaged, func(b []byte, _, _ int64) []byte { return flip(b, 0) }},
		{"segment empty", 3, ErrDamaged, func(b []byte, _, _ int64) []byte { return b[:0] }},
		{"older segment cut", 2, ErrDamaged, func(b []byte, _, to int64) []byte { return b[:to-1] }},
		{"middle segment missing", 2, ErrDamaged, nil},
		{"first segment missing", 1, ErrDamaged, nil},
	} {
		t.Run(c.name, func(t *testing.T) {
			m := newModel(t)
			var from, to [4]int64
			for i := 1; i <= 3; i++ {
				m.save(1)
				_, from[i] = m.log.Bytes()
				m.save(2)
				if _, to[i] = m.log.Bytes(); i < 3 {
					must(t, m.log.Rotate(m.snapshot()))
				}
			}
			path := filepath.Join(m.log.dir.Name(), segmentName(c.segment))
			b, err := os.ReadFile(path)
			if must(t, errors.Join(err, os.Remove(path))); c.harm != nil {
				must(t, os.WriteFile(path, c.harm(b, from[c.segment], to[c.segment]), 0o600))
			}
			if c.want != nil {
				if _, err := Open(m.log.dir.Name()); !errors.Is(err, c.want) {
					t.Errorf("%v, want %v", err, c.want)
				}
				return
			}
			m.last -= 2
			for range 2 {
				m.reopen()
				m.check()
				m.save(1)
			}
		})
	}
}

// FuzzSegment reads its input as a segment, and as records (kind, length, body) that get good checksums.
func FuzzSegment(f *testing.F) {
	m := newModel(f)
	m.save(2)
	b, err := os.ReadFile(filepath.Join(m.log.dir.Name(), segmentName(1)))
	must(f, err)
	size, _ := m.log.Bytes()
	f.Add(b[:size+frameFixed])
	f.Add([]byte("\x05\x04\x10\x01\x18\x01\x03\x00\x01\x04\x10\x01\x18\x02\x02\x02\x08\x01\x04\x04\x10\x01\x18\x02"))
	f.Fuzz(func(t *testing.T, raw []byte) {
		framed := beginFrame(nil, salt{1})
		for b := raw; len(b) >= 2 && len(b) >= 2+int(b[1]); b = b[2+int(b[1]):] {
			body := b[2 : 2+int(b[1])]
			framed = slices.Concat(framed, binary.BigEndian.AppendUint32([]byte{b[0], 0, 0, 0, b[1]}, checksum(body)), body)
		}
		for _, b := range [][]byte{raw, endFrame(framed)} {
			l := new(Log)
			if l.loadFrames(new(segment), b) != nil {
				continue
			}
			for i := 1; i < len(l.places); i++ {
				p, e := l.places[i], new(pb.Entry)
				if _, body, ok := parseRecord(b[p.offset:][:p.size]); !ok || proto.Unmarshal(body, e) != nil || e.GetIndex() != l.base+uint64(i) || e.GetTerm() != p.term {
					t.Errorf("place %d after %d has %v", i, l.base, e)
				}
			}
		}
	})
}
