package model

import "testing"

func TestContent(t *testing.T) {
	base := Content{}.Write(0, []byte("abcd"))
	uncertain := base.MaybeWrite(2, []byte("XYZW"))
	for _, tc := range []struct {
		name             string
		content          Content
		allowed, refused []string
	}{
		{"write", base, []string{"abcd"}, []string{"abc", "abcd\x00", "ab\x00d"}},
		{"hole", base.Write(5, []byte("e")), []string{"abcd\x00e"}, []string{"abcdde"}},
		{"cut and grown", base.Truncate(2).Truncate(3), []string{"ab\x00"}, []string{"abc"}},
		{"uncertain write", uncertain, []string{"abcd", "abXYZW", "abXd\x00W"}, []string{"abc", "ab\x00\x00ZW", "XbXYZW"}},
		{"uncertain write overwritten", uncertain.Write(2, []byte("1234")), []string{"ab1234"}, []string{"abcd", "abX234"}},
	} {
		t.Run(tc.name, func(t *testing.T) {
			for _, got := range tc.allowed {
				if mismatch := tc.content.Check([]byte(got)); mismatch != nil {
					t.Errorf("%q: %v", got, mismatch)
				}
			}
			for _, got := range tc.refused {
				if tc.content.Check([]byte(got)) == nil {
					t.Errorf("%q is allowed", got)
				}
			}
		})
	}
}

func TestFailedTruncateKeepsWhatIsLeft(t *testing.T) {
	base := Content{}.Write(0, []byte("abcd"))
	left, err := base.AfterFailedTruncate(1, 3)
	if err != nil || left.Check([]byte("abc")) != nil {
		t.Errorf("a truncate may not come part of the way: %v", err)
	}
	if mismatch := left.Check([]byte("a\x00c")); mismatch == nil || !mismatch.Zeros {
		t.Errorf("zeros give %+v", mismatch)
	}
	if _, err := base.AfterFailedTruncate(1, 0); err == nil {
		t.Error("a truncate may go too far")
	}
}

func (m *Model) add(path string, survives int) *Inode {
	i := &Inode{File: &File{ID: path}, Survives: survives}
	m.Create(path, i)
	return i
}

func TestOnlyTooManyFailuresWithADestructiveOneLoseAFile(t *testing.T) {
	for _, tc := range []struct {
		name     string
		failures []Failure
		want     [3]Trust // by what the file survives
	}{
		{"two hosts away", []Failure{Interrupted, Interrupted}, [3]Trust{Sound, Sound, Sound}},
		{"one disk lost", []Failure{Destructive}, [3]Trust{MayBeLost, Sound, Sound}},
		{"one full and one lost", []Failure{Full, Destructive}, [3]Trust{MayBeLost, MayBeLost, Sound}},
		{"one replaced and one lost", []Failure{Interrupted | Replaced, Destructive}, [3]Trust{MayBeLost, Sound, Sound}},
	} {
		t.Run(tc.name, func(t *testing.T) {
			m := New(false)
			files := [3]*Inode{m.add("a", 0), m.add("b", 1), m.add("c", 2)}
			for host, f := range tc.failures {
				m.Fail(string(rune('0'+host)), f)
			}
			for survives, i := range files {
				if i.Trust != tc.want[survives] {
					t.Errorf("a file that survives %d has the trust %d, want %d", survives, i.Trust, tc.want[survives])
				}
			}
		})
	}
}

func TestTrashMayBePurgedOnlyForRoom(t *testing.T) {
	m := New(true)
	held := m.add("held", 1)
	m.MakeSnapshot("s")
	free := m.add("free", 1)
	m.Unlink("held")
	m.Unlink("free")
	if free.MayHaveLeftTrash() {
		t.Error("an entry may go while there is room")
	}
	m.Fail("host", Full)
	if held.MayHaveLeftTrash() || !free.MayHaveLeftTrash() {
		t.Errorf("on a full disk, the entry that a snapshot holds may go: %v; the other: %v", held.MayHaveLeftTrash(), free.MayHaveLeftTrash())
	}
	m.DestroySnapshot("s")
	if !held.MayHaveLeftTrash() {
		t.Error("an entry must stay although its snapshot is gone")
	}
}

func TestRestoreVouchesForWhatHasNotChanged(t *testing.T) {
	m := New(false)
	m.add("same", 1)
	m.add("removed", 1)
	changed := m.add("changed", 1)
	m.MakeSnapshot("stays")
	m.MakeSnapshot("goes")
	m.Backup()
	m.Change(changed, changed.Content.Write(0, []byte("x")))
	m.Unlink("removed")
	m.add("later", 1)
	m.DestroySnapshot("goes")
	m.Restore()
	for path, want := range map[string]Trust{"same": Sound, "removed": MayBeLost, "changed": Unspecified} {
		if got := m.Live[path].Trust; got != want {
			t.Errorf("%s has the trust %d, want %d", path, got, want)
		}
	}
	if len(m.Live) != 3 || m.Snapshots[0].Gone || !m.Snapshots[1].Gone {
		t.Errorf("%d files, and the snapshots %+v and %+v", len(m.Live), m.Snapshots[0], m.Snapshots[1])
	}
	if m.Snapshots[0].Tree["changed"].Content.Check([]byte("x")) == nil {
		t.Error("a snapshot may show later bytes")
	}
}

func TestLinearizable(t *testing.T) {
	put := Call{Verb: Put, Value: 7, Began: 1, Ended: 4}
	made := Call{Verb: Make, Value: 7, Began: 1, Ended: 4}
	for _, tc := range []struct {
		name  string
		calls []Call
		want  bool
	}{
		{"old bytes during a write", []Call{put, {Client: 1, Verb: Get, Began: 2, Ended: 3}}, true},
		{"old bytes after a write", []Call{put, {Client: 1, Verb: Get, Began: 5, Ended: 6}}, false},
		{"one of two creates wins", []Call{made, {Client: 1, Verb: Make, Refused: true, Began: 2, Ended: 3}}, true},
		{"both creates win", []Call{made, {Client: 1, Verb: Make, Value: 8, Began: 2, Ended: 3}}, false},
		{"a moved name stays", []Call{made, {Verb: Move, To: 1, Began: 5, Ended: 6}, {Verb: Find, Value: 7, Began: 7, Ended: 8}}, false},
	} {
		t.Run(tc.name, func(t *testing.T) {
			if got := Linearizable(tc.calls); got != tc.want {
				t.Errorf("got %v, want %v", got, tc.want)
			}
		})
	}
}
