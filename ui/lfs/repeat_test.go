package lfs

import "testing"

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
