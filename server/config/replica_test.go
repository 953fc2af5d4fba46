package config_test

import (
	"strings"
	"testing"

	"github.com/strakefs/strake/server/config"
)

func TestReplicaFlag(t *testing.T) {
	c, err := config.New(settings(t, "--role=mds", "--data=d", "--replica=on", "--mgs=a,b"))
	if err != nil || !c.Replica || !c.HostMGS || len(c.MGS) != 2 {
		t.Errorf("%+v: %v", c, err)
	}
	for line, says := range map[string]string{
		"--role=mds --data=d --replica=on":            "say --mgs",
		"--role=oss --data=d --replica=on --mgs=a":    "--replica",
		"--role=mds --data=d --replica=maybe --mgs=a": "want on or off",
	} {
		if _, err := config.New(settings(t, strings.Fields(line)...)); err == nil || !strings.Contains(err.Error(), says) {
			t.Errorf("%s: %v, want an error that says %q", line, err, says)
		}
	}
}
