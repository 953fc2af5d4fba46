package record

import (
	"bytes"
	"testing"

	"github.com/strakefs/strake/fs/attr"
)

func TestSuspectChanged(t *testing.T) {
	s := Suspect{Mtime: attr.Time{Sec: 150}, UnverifiedAfter: attr.Time{Sec: 100}}
	for name, c := range map[string]struct {
		mark, version, written uint64
		mtime                  int64
		want                   bool
	}{
		"at its mark, by a clock ahead":     {7, 7, 7, 900, false},
		"past its mark, by a clock behind":  {7, 8, 8, 1, true},
		"repaired":                          {7, 8, 7, 150, false},
		"written and then repaired":         {7, 9, 8, 1, true},
		"resynchronised with a later write": {7, 8, 7, 151, true},
		"no mark, old":                      {0, 8, 8, 99, false},
		"no mark, the file's last write":    {0, 8, 8, 150, false},
		"no mark, in doubt":                 {0, 8, 8, 120, true},
		"no mark, later":                    {0, 8, 8, 151, true},
	} {
		if got := s.Changed(MarkedObject{Mark: c.mark}, c.version, c.written, attr.Time{Sec: c.mtime}); got != c.want {
			t.Errorf("%s: changed %v", name, got)
		}
	}
}

func FuzzSuspect(f *testing.F) {
	f.Add((&Suspect{Spliced: true, Objects: []MarkedObject{{Mark: 9}}}).Encode())
	f.Add(Marks{1: 2}.Encode())
	f.Fuzz(func(t *testing.T, v []byte) {
		if s, err := DecodeSuspect(v); err == nil && !bytes.Equal(s.Encode(), v) {
			t.Errorf("%x comes back as %x", v, s.Encode())
		}
		if m := DecodeMarks(v); len(m) > len(v)/12 {
			t.Errorf("%d marks in %d bytes", len(m), len(v))
		}
	})
}
