package boltdev

import (
	"reflect"
	"testing"

	"github.com/strakefs/strake/store"
)

func TestLostRangeHasTheCauseOfItsNewestDamage(t *testing.T) {
	keys := func(from, to, cause string) store.Damage {
		return store.Damage{Table: "t", From: []byte(from), To: []byte(to), Cause: cause}
	}
	lost := damages{keys("a", "f", "page 7"), keys("m", "p", "page 8")}
	got := lost.widened(keys("c", "d", "page 9"))
	if want := (damages{keys("a", "f", "page 9"), lost[1]}); !reflect.DeepEqual(got, want) || lost[0].Cause != "page 7" {
		t.Errorf("got %v, want %v; the list before is now %v", got, want, lost)
	}
}
