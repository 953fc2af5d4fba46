package metrics_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/strakefs/strake/fs/stats"
	"github.com/strakefs/strake/server/jobstats"
)

// TestScrapeOfManyJobs (case 57): 100,000 job ids make a bounded scrape in less than a second, and no name breaks it or loses its count.
func TestScrapeOfManyJobs(t *testing.T) {
	r, table := stats.NewRegistry(), jobstats.New([]jobstats.OpSpec{{Name: "open", Unit: stats.Requests}})
	table.Register(r, "mdt.strake-MDT0000", "mdt", "strake-MDT0000")
	jobs := []string{"new\nline", `"><script>`, `back\slash`, "a: b", "größe", "x\xfe", "x\xff", jobstats.OtherName, strings.Repeat("€", 350)}
	for len(jobs) < 100_000 {
		jobs = append(jobs, fmt.Sprint("job.", len(jobs)))
	}
	for _, job := range jobs {
		table.Add([]byte(job), 0, 0, time.Now())
	}
	began := time.Now()
	series := scrape(t, r)
	took, opens := time.Since(began), 0
	for _, v := range series {
		opens += int(v)
	}
	t.Logf("%d series in %v", len(series), took)
	if len(series) > jobstats.JobsMax+1 || opens != len(jobs) {
		t.Errorf("%d series with %d of %d opens", len(series), opens, len(jobs))
	}
	if took > time.Second && !testing.Short() {
		t.Errorf("the scrape took %v", took)
	}
}
