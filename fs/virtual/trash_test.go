package virtual

import (
	"strings"
	"testing"
)

func FuzzTrashListName(f *testing.F) {
	f.Add("a.b/\xff")
	f.Add(strings.Repeat("long/", 100))
	f.Fuzz(func(t *testing.T, path string) {
		ParseTrashList(trashList + path)
		name := TrashListName(&TrashRequest{Path: []byte(path), Cursor: make([]byte, 20), Tops: true})
		q, ok := ParseTrashList(name)
		if !ok || len(name) > 255 || !q.Tops || len(q.Cursor) != 20 || len(q.Path) > 0 && !strings.HasPrefix(path+"/", string(q.Path)+"/") {
			t.Errorf("%q gives %+v", name, q)
		}
	})
}
