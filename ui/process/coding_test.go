package process_test

import (
	"bytes"
	"log/slog"
	"strings"
	"testing"

	"github.com/strakefs/strake/ui/lctl"
	"github.com/strakefs/strake/ui/process"
)

func TestDefaultCodeIsExplainedOrRefused(t *testing.T) {
	mds, err := process.Start(t.Context(), newPair(t).mdsC, "test", slog.New(slog.DiscardHandler))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { closed(t, mds) })
	p := &pair{t: t, mds: mds, oss: mds}
	figures := func() string { return p.must("rebuild_status") + p.must("get_param", "redundancy.metrics") }
	if got := figures(); strings.Contains(got, "coded") {
		t.Errorf("coding is shown while nothing uses it: %s", got)
	}
	for _, set := range [][]string{{"set_param"}, {"set_param", "-P"}} {
		for _, value := range []string{"none", "4+2"} {
			var said bytes.Buffer
			c := lctl.NewCommand("test")
			c.SetOut(&said)
			c.SetErr(&said)
			c.SetArgs(append(set, "--sock", mds.ParamSocket(), "lod.*.default_ec="+value))
			if err := c.Execute(); err != nil || strings.Contains(said.String(), "warning: 4+2 needs 6 failure domains") != (value == "4+2") {
				t.Errorf("%v %s: %v, %s", set, value, err, &said)
			}
		}
		for _, bad := range []string{"default_ec=4+3", "default_ec=1+1", "default_ec=4", "ec_delay=-1", "ec_delay=x"} {
			if _, err := p.lctl(append(set, "lod.*."+bad)...); err == nil {
				t.Errorf("%v takes %s", set, bad)
			}
		}
	}
	if got := figures(); !strings.Contains(got, "default_ec:      4+2") || !strings.Contains(got, "ec_saved_bytes: 0") {
		t.Errorf("coding is not shown: %s", got)
	}
}
