package raftlog

import (
	"errors"
	"os"
	"path/filepath"
	"testing"

	pb "go.etcd.io/raft/v3/raftpb"
	"golang.org/x/sys/unix"
)

// Another program takes every block that comes free, while the log writes many times its reserve.
func TestLogGoesOnWhenItsDiskIsFull(t *testing.T) {
	const reserveBytes = 1 << 20
	dir := t.TempDir()
	if err := unix.Mount("tmpfs", dir, "tmpfs", 0, "size=8m"); err != nil {
		t.Skipf("no tmpfs: %v", err)
	}
	defer unix.Unmount(dir, unix.MNT_DETACH)
	filler, err := os.Create(dir + "/filler")
	must(t, err)
	defer filler.Close()
	term, data := uint64(1), make([]byte, 20<<10)
	checkpoint := func(index uint64) *pb.Snapshot {
		return &pb.Snapshot{Metadata: &pb.SnapshotMetadata{Index: &index, Term: &term}}
	}
	l, err := Create(dir, checkpoint(1))
	must(t, err)
	must(t, l.SaveNote([]byte("kept")))
	l.Reserve(reserveBytes)
	for index := uint64(2); index < 500; index++ {
		for err = nil; err == nil; {
			_, err = filler.Write(data)
		}
		must(t, l.Save(nil, []*pb.Entry{{Index: new(index), Term: &term, Data: data}}))
		if l.Reserve(reserveBytes) {
			must(t, l.Rotate(checkpoint(index-1))) // As on a follower, the last entry is not committed yet.
		}
		_, err = l.DropSegment(index)
		must(t, err)
		if index%70 == 0 {
			position := l.Position()
			must(t, l.Close())
			l, err = Open(dir)
			must(t, err)
			if _, last := l.Bounds(); last != index || l.Position() != position || string(l.Note()) != "kept" {
				t.Fatalf("entry %d at %#x with the note %q, want %d at %#x", last, l.Position(), l.Note(), index, position)
			}
		}
	}
	must(t, l.Close())
}

func TestReadErrorIsNoDamage(t *testing.T) {
	dir := t.TempDir()
	must(t, os.Mkdir(filepath.Join(dir, segmentName(1)), 0o700)) // It opens, and read(2) fails.
	if _, err := OpenToRead(dir); !errors.Is(err, ErrUnreadable) || errors.Is(err, ErrDamaged) {
		t.Error(err)
	}
}
