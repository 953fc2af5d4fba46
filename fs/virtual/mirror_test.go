package virtual

import (
	"strings"
	"testing"
)

func FuzzMirrorName(f *testing.F) {
	f.Add(MirrorQuery{Verb: MirrorVerify, Cursor: []byte{0, 0xff}}.Name())
	f.Add(MirrorQuery{Verb: MirrorRepair, Mirrors: []uint16{1, 3}}.Name())
	f.Add(Mirror + "set")
	f.Fuzz(func(t *testing.T, name string) {
		if q, ok := ParseMirror(name); ok && !strings.EqualFold(q.Name(), name) {
			t.Errorf("%q is read as %q", name, q.Name())
		}
	})
}
