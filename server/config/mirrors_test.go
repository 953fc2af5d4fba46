package config_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/strakefs/strake/fs/layout"
	"github.com/strakefs/strake/server/config"
)

func TestFlagsOfMirrors(t *testing.T) {
	c, err := config.New(settings(t, "--role=all", "--data=d", fmt.Sprint("--copies=", layout.MaxMirrors), "--failure-domain=rack2"))
	if err != nil || c.Copies != layout.MaxMirrors || c.FailureDomain != "rack2" {
		t.Errorf("%+v: %v", c, err)
	}
	for _, flag := range []string{"--copies=0", fmt.Sprint("--copies=", layout.MaxMirrors+1), "--copies=two", "--failure-domain=a b", "--failure-domain=" + strings.Repeat("a", 65)} {
		name, _, _ := strings.Cut(flag, "=")
		if _, err := config.New(settings(t, "--role=all", "--data=d", flag)); err == nil || !strings.Contains(err.Error(), name) {
			t.Errorf("%s: %v", flag, err)
		}
	}
}
