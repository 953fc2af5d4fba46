package nodes

import (
	"errors"
	"slices"
	"testing"

	"github.com/strakefs/strake/fs/auth"
)

func TestNeighbours(t *testing.T) {
	all := []auth.Node{
		{Name: "mds", State: "valid"},
		{Name: "a", State: "revoked", Address: "10.0.0.4"},
		{Name: "b", State: "valid", Address: "10.0.0.4"},
		{Name: "c", State: "expired", Address: "10.0.0.4"},
		{Name: "d", State: "revoked", Address: "10.0.0.5"},
	}
	for _, c := range []struct {
		name, address string
		want          []string
	}{
		{"several names", "10.0.0.4", []string{"b", "c"}},
		{"alone", "10.0.0.5", nil},
		{"address not known", "", nil},
	} {
		if got := neighbours(auth.Node{Address: c.address}, all); !slices.Equal(got, c.want) {
			t.Errorf("%s: %q, want %q", c.name, got, c.want)
		}
	}
}

func TestFailedTestsOfAlertsAreSetApart(t *testing.T) {
	err := eachDestination([]string{"a", "ok", "b"}, func(name string) error {
		if name == "ok" {
			return nil
		}
		return errors.New(name + " refused")
	})
	if err == nil || err.Error() != "a refused; b refused" {
		t.Errorf("got %q", err)
	}
}
