package boltdev

import (
	"fmt"
	"slices"
	"testing"
)

// FuzzRecords checks that the changes which are read from any input come back the same from an entry.
func FuzzRecords(f *testing.F) {
	w := newEntryWriter(1, 2, 0)
	w.add(0, "one", []byte("put"), []byte("value"))
	w.add(7, "two", []byte("empty"), []byte{})
	w.add(0, "one", []byte("deleted"), nil)
	f.Add([]byte(w.entry.Records()))
	f.Add([]byte(w.entry.Records()[:12]))
	f.Add(appendPut(nil, 3, []byte("of no table"), nil))
	f.Fuzz(func(t *testing.T, b []byte) {
		rewrite := func(r Records) (changes []string, _ Records, err error) {
			w := newEntryWriter(1, 2, 0)
			err = r.Each(func(table string, key, value []byte) error {
				changes, w.named[0] = append(changes, fmt.Sprintf("%q %q %#v", table, key, value)), false
				w.add(0, table, key, value)
				return nil
			})
			return changes, w.entry.Records(), err
		}
		want, written, _ := rewrite(b)
		if got, _, err := rewrite(written); err != nil || !slices.Equal(got, want) {
			t.Errorf("%q came back as %q: %v", want, got, err)
		}
	})
}
