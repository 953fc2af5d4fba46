package target

import (
	"bytes"
	"testing"
)

func FuzzReplyOfAReplay(f *testing.F) {
	f.Add([]byte("\x08\x01\x12\x02ab\x1d1234\xc2\x02\x00"))
	f.Fuzz(func(t *testing.T, b []byte) {
		cut, err := withoutLocks(b)
		if err != nil {
			return
		}
		if again, err := withoutLocks(cut); err != nil || !bytes.HasPrefix(b, cut) || !bytes.Equal(again, cut) {
			t.Errorf("%x, then %x, %v", cut, again, err)
		}
	})
}
