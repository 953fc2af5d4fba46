package snapshots

import "testing"

func TestDiffQueryAsText(t *testing.T) {
	want := DiffQuery{Old: "a.1", New: "b:2", Cursor: DiffCursor{Epoch: 7, Seq: 1 << 40, OID: 9, Position: 1<<64 - 1}}
	if got, ok := ParseDiffQuery(want.String()); !ok || got != want {
		t.Errorf("%s is read as %+v, %v", want, got, ok)
	}
}

func FuzzParseDiffQuery(f *testing.F) {
	for _, text := range []string{"a/b/0.0.0.0", "a/b", "a/b/1.2.3", "a/b/100000000.0.0.0", "a/b/0.0.0.0x"} {
		f.Add(text)
	}
	f.Fuzz(func(t *testing.T, text string) {
		if q, ok := ParseDiffQuery(text); ok && q.String() != text {
			t.Errorf("%q is read as %+v", text, q)
		}
	})
}
