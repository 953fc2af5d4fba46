package process_test

import (
	"log/slog"
	"regexp"
	"strconv"
	"strings"
	"testing"

	"github.com/strakefs/strake/server/config"
	"github.com/strakefs/strake/ui/process"
)

// An MDS without OSS and client must take and refuse the same permanent values as their parameters do.
func TestPermanentValueIsRefusedAsByItsParameter(t *testing.T) {
	start := func(c config.Config) *pair {
		p, err := process.Start(t.Context(), c, "test", slog.New(slog.DiscardHandler))
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { closed(t, p) })
		return &pair{t: t, mds: p, oss: p}
	}
	c := all(t.TempDir(), mountPoint(t))
	c.Targets = c.Targets[:2]
	c.Mounts[0].Options.WriteBack = true
	whole, alone := start(c), start(newPair(t).mdsC)
	own := alone.must("list_param", "-R", "*")
	bounds := regexp.MustCompile(`(\d+) to (\d+)`)
	for line := range strings.Lines(whole.must("get_param", "-F", "**")) {
		name, now, ok := strings.Cut(strings.TrimSpace(line), "==")
		if !ok || now == "" {
			continue
		}
		values := []string{"-7x"}
		if _, err := whole.lctl("set_param", name+"=-7x"); err != nil && !strings.Contains(own, name+"\n") {
			values = append(values, "2", "64M")
			if m := bounds.FindStringSubmatch(err.Error()); m != nil {
				least, _ := strconv.Atoi(m[1])
				most, _ := strconv.Atoi(m[2])
				values = append(values, strconv.Itoa(least-1), m[1], m[2], now)
				if !strings.Contains(name, "max_read_ahead") { // These bounds follow each client's memory.
					values = append(values, strconv.Itoa(most+1))
				}
			}
		}
		for _, value := range values {
			_, want := whole.lctl("set_param", name+"="+value)
			if _, got := alone.lctl("set_param", "-P", name+"="+value); (got == nil) != (want == nil) {
				t.Errorf("%s=%s gives %v, and with -P %v: see server/paramrules.go", name, value, want, got)
			}
		}
	}
	alone.must("set_param", "-P", "lod.*.default_copies=2")
	for _, bad := range []string{
		"lod.*.default_copies=4", "*.*.max_dirty_mb=0", "osc.**=x", "{osc,osp}.*OST0007*.active=2", "version=2", "obdfilter.*.outdated=accept",
	} {
		if _, err := alone.lctl("set_param", "-P", bad); err == nil {
			t.Errorf("%s was stored", bad)
		}
	}
	if stored := alone.must("get_param", "mgs.MGS.live.params"); !strings.Contains(stored, "lod.*.default_copies=2") {
		t.Errorf("the good value is gone: %s", stored)
	}
}
