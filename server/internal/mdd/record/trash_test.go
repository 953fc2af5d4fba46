package record

import (
	"fmt"
	"testing"

	"github.com/strakefs/strake/fs/env"
	"github.com/strakefs/strake/fs/fid"
)

func FuzzTrashed(f *testing.F) {
	key, value := (&Trashed{FID: fid.FID{Seq: fid.SeqFirst, OID: 1}, RemovedNs: 5, At: Link{Dir: fid.Root, Name: []byte("a")}, Link: true, UID: 1, Bytes: 2}).Encode(env.New())
	f.Add(key, value)
	key, value = PurgeMark{Dir: fid.Root, UID: 1, RemovedNs: 5}.Encode(env.New())
	f.Add(key, value)
	extended := Trashed{FID: fid.FID{Seq: fid.SeqFirst, OID: 1}, At: Link{Dir: fid.Root, Name: []byte("a")}, Extended: true}
	extended.By.Program = "rm"
	key, value = extended.Encode(env.New())
	f.Add(key, value)
	f.Fuzz(func(t *testing.T, key, value []byte) {
		if m, ok := DecodePurgeMark(key, value); ok {
			if again, _ := DecodePurgeMark(m.Encode(env.New())); again != m {
				t.Errorf("%+v has become %+v", m, again)
			}
		}
		e, err := DecodeTrashed(key, value)
		if err != nil {
			return
		}
		if again, err := DecodeTrashed(e.Encode(env.New())); err != nil || fmt.Sprint(again) != fmt.Sprint(e) {
			t.Errorf("%+v has become %+v: %v", e, again, err)
		}
	})
}
