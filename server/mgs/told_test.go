package mgs

import (
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/strakefs/strake/fs/rpc"
	"github.com/strakefs/strake/fs/status"
	"github.com/strakefs/strake/fs/wire/wirepb"
)

func newBoard() *MGS {
	return &MGS{o: Options{FSName: "strake"}, board: board{told: map[string]*word{}, serial: 100}}
}

func tellAs(t *testing.T, m *MGS, s *session, id byte, name, body string) string {
	t.Helper()
	r, err := m.tell(s, &wirepb.TellRequest{Fsname: []byte("strake"), Id: []byte{15: id}, Name: []byte(name), Body: []byte(body)})
	if err != nil {
		t.Fatal(err)
	}
	return string(r.Name)
}

func gatherAll(t *testing.T, m *MGS, seen uint64) ([]*wirepb.Told, uint64) {
	t.Helper()
	var all []*wirepb.Told
	for {
		r, err := m.gather(&wirepb.GatherRequest{Fsname: []byte("strake"), Seen: seen})
		if err != nil {
			t.Fatal(err)
		}
		all, seen = append(all, r.Told...), r.Seen
		if !r.More {
			return all, seen
		}
	}
}

func TestNewsOnly(t *testing.T) {
	m, a, b := newBoard(), &session{kind: rpc.KindOST}, &session{kind: rpc.KindOST}
	tellAs(t, m, a, 1, "n1:/mnt", "one")
	tellAs(t, m, b, 2, "n2:/mnt", "two")
	told, seen := gatherAll(t, m, 0)
	if len(told) != 2 || string(told[0].Body) != "one" || told[0].Gone {
		t.Fatalf("%v", told)
	}
	if told, _ := gatherAll(t, m, seen); len(told) != 0 {
		t.Errorf("nothing is new, and %v came", told)
	}
	tellAs(t, m, a, 1, "n1:/mnt", "three")
	m.board.disconnected(b, time.Time{})
	told, seen = gatherAll(t, m, seen)
	if len(told) != 2 || string(told[0].Body) != "three" || !told[1].Gone || string(told[1].Body) != "two" {
		t.Errorf("%v", told)
	}
	tellAs(t, m, a, 1, "n1:/mnt", "") // good-bye
	if told, _ = gatherAll(t, m, seen); len(told) != 1 || !told[0].Left {
		t.Errorf("%v", told)
	}
}

func TestProcessThatIsDueBackIsNotGoneYet(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m, s := newBoard(), &session{kind: rpc.KindOST}
		tellAs(t, m, s, 1, "n1", "one")
		m.board.disconnected(s, time.Now().Add(returnTime))
		told, seen := gatherAll(t, m, 0)
		if len(told) != 1 || told[0].Gone {
			t.Errorf("at once: %v", told)
		}
		time.Sleep(returnTime)
		if told, _ = gatherAll(t, m, seen); len(told) != 1 || !told[0].Gone {
			t.Errorf("when it is overdue: %v", told)
		}
	})
}

// A name belongs to the process that has it until that is silent; started again it gets its name back.
func TestNamesBelongToProcesses(t *testing.T) {
	m, a, b := newBoard(), &session{kind: rpc.KindOST}, &session{kind: rpc.KindOST}
	if got := tellAs(t, m, a, 1, "n:/mnt", "x"); got != "n:/mnt" {
		t.Fatal(got)
	}
	if got := tellAs(t, m, b, 2, "n:/mnt", "y"); got != "n:/mnt#2" {
		t.Errorf("another process was given %q", got)
	}
	if got := tellAs(t, m, b, 1, "n:/mnt", "x"); got != "n:/mnt" {
		t.Errorf("over a new connection it is %q", got)
	}
	m.board.disconnected(b, time.Time{})
	if got := tellAs(t, m, a, 3, "n:/mnt", "z"); got != "n:/mnt" {
		t.Errorf("started again it is %q", got)
	}
}

// TestBoardIsBounded is a peer that invents processes, and thousands that come and go.
func TestBoardIsBounded(t *testing.T) {
	m := newBoard()
	big := make([]byte, toldBodyMax)
	refused := 0
	for i := range 6000 {
		_, err := m.tell(&session{kind: rpc.KindOST}, &wirepb.TellRequest{Fsname: []byte("strake"), Id: make([]byte, 16), Name: fmt.Appendf(nil, "n%d", i), Body: big})
		if err != nil {
			if status.Of(err) != status.NoSpace {
				t.Fatal(err)
			}
			refused++
		}
	}
	if refused == 0 || m.board.bytes > toldBytes || len(m.board.told) > toldMax {
		t.Errorf("%d refused, %d bytes, %d processes", refused, m.board.bytes, len(m.board.told))
	}
	m = newBoard()
	for i := range 10_000 {
		s := &session{kind: rpc.KindOST}
		tellAs(t, m, s, byte(i), fmt.Sprint("c", i), "x")
		m.board.disconnected(s, time.Time{})
	}
	m.board.sweep(time.Now())
	if n := len(m.board.told); n > goneMax {
		t.Errorf("%d processes that are gone are remembered", n)
	}
	m.board.sweep(time.Now().Add(2 * goneTime))
	if len(m.board.told) != 0 || m.board.bytes != 0 {
		t.Errorf("%d left, %d bytes", len(m.board.told), m.board.bytes)
	}
	for _, q := range []*wirepb.TellRequest{{Fsname: []byte("other"), Id: make([]byte, 16), Name: []byte("n")}, {Fsname: []byte("strake"), Id: []byte("short"), Name: []byte("n")},
		{Fsname: []byte("strake"), Id: make([]byte, 16)}, {Fsname: []byte("strake"), Id: make([]byte, 16), Name: []byte("n"), Body: make([]byte, toldBodyMax+1)}} {
		if _, err := m.tell(&session{kind: rpc.KindOST}, q); err == nil {
			t.Errorf("taken: %d bytes as %q", len(q.Body), q.Name)
		}
	}
}

func TestPaceFollowsWatchers(t *testing.T) {
	b, now := board{told: map[string]*word{}}, time.Now()
	if got := b.next(now); got != toldLate {
		t.Errorf("nobody looks: %v", got)
	}
	b.watched = now
	if got := b.next(now); got != toldSoon {
		t.Errorf("somebody looks: %v", got)
	}
	for i := range 1000 {
		b.told[fmt.Sprint(i)] = &word{}
	}
	if got := b.next(now); got != 10*time.Second {
		t.Errorf("of 1,000 processes each after %v", got)
	}
}

func TestClientHasOneName(t *testing.T) {
	m, s := newBoard(), &session{kind: rpc.KindClient}
	tellAs(t, m, s, 1, "n:/mnt", "x")
	tellAs(t, m, s, 1, "n:/mnt", "y")
	if _, err := m.tell(s, &wirepb.TellRequest{Fsname: []byte("strake"), Id: []byte{15: 1}, Name: []byte("other"), Body: []byte("x")}); status.Of(err) != status.Protocol {
		t.Errorf("a second name: %v", err)
	}
	if told, _ := gatherAll(t, m, 0); len(told) != 1 || !told[0].Client {
		t.Errorf("%v", told)
	}
}
