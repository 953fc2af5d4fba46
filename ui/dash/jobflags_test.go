package dash

import (
	"strings"
	"testing"
)

func TestJobsThatWasteMuchAreFlagged(t *testing.T) {
	const mib = 1 << 20
	opens := func(n int64) []jobOperation { return []jobOperation{{Op: "open", Samples: n}} }
	for name, c := range map[string]struct {
		job  jobView
		want string
	}{
		"a stream":                {jobView{Ops: 20_000, ReadBytes: 20_000 * mib, UsedBytes: 20_000 * mib}, ""},
		"small files":             {jobView{Ops: 400_000, ReadBytes: 400 * mib, UsedBytes: 400 * mib, Operations: opens(100_000)}, ""},
		"find":                    {jobView{Ops: 400_000}, ""},
		"a short job":             {jobView{Ops: 900, ReadBytes: 9 * mib, UsedBytes: mib / 8, AroundBytes: 8 * mib}, ""},
		"mapped samples":          {jobView{Ops: 200, UsedBytes: mib, AroundBytes: 94 * mib}, "scattered page faults"},
		"mappings that fight":     {jobView{UsedBytes: 128 * mib, AgainBytes: 700 * mib}, "fetches data again"},
		"4 KiB in each request":   {jobView{Ops: 16_000, ReadBytes: 32 * mib, UsedBytes: 32 * mib, Operations: opens(2)}, "many requests"},
		"all other jobs together": {jobView{Other: true, UsedBytes: mib, AroundBytes: 94 * mib}, ""},
	} {
		jobs := []jobView{c.job}
		jobs[0].Job = "train.7"
		findings := flagJobs(jobs)
		if jobs[0].Flag != c.want || len(findings) != min(len(c.want), 1) {
			t.Errorf("%s: flag %q and findings %v, want %q", name, jobs[0].Flag, findings, c.want)
		}
		if len(findings) > 0 && !strings.HasPrefix(findings[0].Title, "Job train.7 has ") {
			t.Errorf("%s: %q", name, findings[0].Title)
		}
	}
}
