package lfs

import (
	"strings"
	"testing"

	"github.com/spf13/cobra"
)

func TestAComponentTakesOneValueOfAFlag(t *testing.T) {
	var list []given
	for _, use := range []struct {
		name, value string
		refused     bool
	}{
		{endFlag, "1G", false}, {countFlag, "2", false}, {countFlag, "2", false}, {countFlag, "1", true},
		{endFlag, "eof", false}, {countFlag, "1", false}, {ostFlag, "0", false}, {ostFlag, "1", false},
	} {
		if err := (componentFlag{name: use.name, to: &list}).Set(use.value); (err != nil) != use.refused {
			t.Errorf("%+v: %v", use, err)
		}
	}
}

func TestQuotaCommandsTakeOneOwner(t *testing.T) {
	for line, refused := range map[string]bool{"-u a /": false, "-u -u a /": false, "-u a -- -u b": false, "-u a --user b /": true, "-g1 -g2 /": true} {
		if err := refuseTwoOwners(new(cobra.Command), strings.Fields(line)); (err != nil) != refused {
			t.Errorf("%s: %v", line, err)
		}
	}
}
