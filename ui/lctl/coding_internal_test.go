package lctl

import (
	"fmt"
	"testing"

	"github.com/strakefs/strake/internal/redundancy"
)

func TestRowsAboutCoding(t *testing.T) {
	got := ""
	row := func(key string, value any) { got += fmt.Sprintln(key+":", value) }
	printCoding(&redundancy.Coding{}, row)
	printCoding(&redundancy.Coding{
		CodedFiles: 5, SavedBytes: 3 << 30, WaitingFiles: 2,
		Unfit: []redundancy.UnfitCode{{Code: "4+2", Pool: "fast", Files: 2, Needs: 6, Has: 3}},
		Thaws: []redundancy.Thaw{{File: "/a", BytesDone: 1 << 30, BytesLeft: 3 << 30, Seconds: 4}},
	}, row)
	const want = `coded_files: 5
space_saved: 3.0 GiB
waiting_files: 2
stay_mirrored: 2 with 4+2 in pool fast, which needs 6 failure domains and has 3
thaw: /a [#####               ] 25 %, left: 3.0 GiB, waited: 4s
`
	if got != want {
		t.Errorf("got:\n%swant:\n%s", got, want)
	}
}
