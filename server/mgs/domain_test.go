package mgs_test

import (
	"bytes"
	"strings"
	"testing"

	"github.com/strakefs/strake/fs/status"
	"github.com/strakefs/strake/server/mgs"
)

func TestFailureDomainsFitTheConfiguration(t *testing.T) {
	i := start(t).connected(1)
	config(t, i, 0, 0) // It is an unpaged peer from now on.
	add := func(n byte) error {
		q := request(mgs.KindOST, -1, n, strings.Repeat("h", 290)) // Long addresses fill the frame with few targets.
		for range 15 {
			q.Addresses = append(q.Addresses, q.Addresses[0])
		}
		q.FailureDomain = bytes.Repeat([]byte{'d'}, 64)
		_, err := register(t, i, q)
		return err
	}
	var err error
	for n := byte(1); n < 60 && err == nil; n++ {
		err = add(n)
	}
	if status.Of(err) != status.Refused || !strings.Contains(err.Error(), "--failure-domain") {
		t.Fatalf("one target too many: %v", err)
	}
	if err := add(1); err != nil || len(config(t, i, 0, 0).Targets) < 45 {
		t.Errorf("too few targets fit, or a known one cannot return: %v", err)
	}
}
