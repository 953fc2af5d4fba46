package record

import (
	"encoding/hex"
	"testing"

	"github.com/strakefs/strake/fs/attr"
	"github.com/strakefs/strake/fs/env"
)

func TestMtimeMarkIsStoredUntilTheSizeIsValid(t *testing.T) {
	var n Inode
	n.Mode = attr.TypeFile
	n.SetMtimeMark(env.New(), MtimeMark{Gen: 1, Ctime: attr.Time{Sec: 2, Nsec: 3}})
	const want = "0c10" + "00000001" + "0000000000000002" + "00000003"
	if got := hex.EncodeToString(n.AppendTo(nil)[InodeFixed:]); got != want {
		t.Errorf("the sections are %s, want %s", got, want)
	}
	n.SizeValid = true
	if got := n.AppendTo(nil)[InodeFixed:]; len(got) > 0 {
		t.Errorf("with a valid size the sections are %x, want none", got)
	}
}
