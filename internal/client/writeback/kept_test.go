package writeback

import (
	"testing"
	"time"
)

func TestKeptDataIsBounded(t *testing.T) {
	var kept keptData
	block := make([]byte, keptDataMax/4)
	var files []*inode
	for range 6 {
		n := &inode{data: block}
		files = append(files, n)
		kept.add(n, func(n *inode) bool { return n != files[0] })
	}
	for i, wanted := range []bool{true, false, false, true, true, true} { // The first is in use again.
		if has := files[i].data != nil; has != wanted {
			t.Errorf("file %d has its bytes: %v", i, has)
		}
	}
	if kept.bytes > keptDataMax {
		t.Errorf("%d bytes are kept", kept.bytes)
	}
}

func TestClosesWaitForTheirDataWhileNeighboursWork(t *testing.T) {
	var n neighbours
	now := time.Unix(1000, 0)
	n.changed(now, heldUpTime/2)
	if n.closeMustWait(now) {
		t.Error("a short wait has changed how files are closed")
	}
	n.changed(now, heldUpTime)
	now = now.Add(neighbourTime / 2)
	n.changed(now, 0)
	if !n.closeMustWait(now.Add(neighbourTime-time.Second)) || n.closeMustWait(now.Add(neighbourTime)) {
		t.Error("closes must wait until neighbourTime after the neighbour's last change")
	}
}
