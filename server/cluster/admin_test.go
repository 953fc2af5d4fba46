package cluster_test

import (
	"bytes"
	"fmt"
	"slices"
	"syscall"
	"testing"
	"time"

	"github.com/strakefs/strake/fs/fid"
	"github.com/strakefs/strake/fs/status"
	"github.com/strakefs/strake/internal/admin"
	"github.com/strakefs/strake/internal/client/session"
	"github.com/strakefs/strake/internal/health"
	"github.com/strakefs/strake/server"
)

// execute has a job of the MDS execute a command, and returns its status at the end.
func (s *cluster) execute(job admin.Job, verb admin.Verb) admin.Status {
	s.t.Helper()
	must(s.t, s.mds.AdminJobs.Submit(job, admin.Command{Verb: verb}))
	return s.mds.AdminJobs.Wait(s.t.Context(), job)
}

// health checks what the MDS knows of its targets and of the copies of files.
func (s *cluster) health() health.Report {
	s.t.Helper()
	config, err := s.mds.running().View(s.t.Context())
	must(s.t, err)
	var view []health.TargetReport
	for _, t := range config.Targets {
		r := health.ReportOf(t, server.Place(t))
		r.TotalBytes, r.Inodes = 0, 0 // The host's disk may be nearly full.
		view = append(view, r)
	}
	now := time.Now()
	c := health.NewCluster("strake", view, now, now)
	c.SetCopies(health.CopiesOf(new(s.mds.running().Redundancy()), nil), nil)
	return health.Check(c, &health.Details{})
}

// TestDrainAndHealthByValues takes an OST out and reads health, without the text of a parameter and without a dashboard.
func TestDrainAndHealthByValues(t *testing.T) {
	const leaving, staying = "strake-OST0000", "strake-OST0001"
	s := newCluster(t, clusterOptions{osts: 2})
	m := s.mount(false)
	drain := admin.Job{Kind: admin.DrainJob, Target: leaving}
	other := admin.Job{Kind: admin.DrainJob, Target: staying}
	until(t, "the MDT has both OSTs", func() bool {
		return s.mds.AdminJobs.Submit(other, admin.Command{Verb: admin.Cancel}) == nil && s.health().Exit == 0
	})

	must(t, s.execute(other, admin.Close).Err)
	data := bytes.Repeat([]byte("strake"), 1000)
	var files []fid.FID
	for i := range 3 {
		h := m.createOnOST(fmt.Sprint("f", i), syscall.O_RDWR)
		m.write(h, data, 0)
		must(t, h.FlushFor(t.Context(), 0))
		files = append(files, h.FID())
		h.Release()
	}
	m.end()
	must(t, s.execute(other, admin.Open).Err)

	if got := s.execute(drain, admin.List); !slices.Equal(got.FIDs, files) {
		t.Fatalf("the OST has %v, want %v (%v)", got.FIDs, files, got.Err)
	}
	if got := s.execute(drain, admin.Remove); status.Of(got.Err) != status.NotEmpty || got.Users.Files != 3 {
		t.Fatalf("the removal of an OST in use: %v", got)
	}
	if got := s.execute(drain, admin.Move); !got.Drained() || got.Moved.Files != 3 {
		t.Fatalf("the drain: %v", got)
	}
	until(t, "the removal", func() bool {
		err := s.execute(drain, admin.Remove).Err
		if status.Of(err) != status.Again {
			must(t, err)
		}
		return err == nil
	})
	until(t, "good health", func() bool { return s.health().Health.Severity == admin.OK })
	reader := connect(t, s.mds.Config.Listen, session.Options{ReadOnly: true})
	for _, f := range files {
		h := reader.open(f, syscall.O_RDONLY)
		if !bytes.Equal(reader.read(h, len(data)), data) {
			t.Errorf("%v has changed", f)
		}
		h.Release()
	}
	reader.end()

	s.oss.stop()
	until(t, "red health", func() bool { return s.health().Health.Severity == admin.Critical })
	report := s.health()
	cause := report.Health.Findings[0]
	if report.Exit != 2 || len(cause.Targets) != 1 || cause.Targets[0].Name != staying {
		t.Errorf("want one cause that has taken %s down: %+v", staying, report)
	}
}
