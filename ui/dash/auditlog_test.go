package dash

import (
	"log/slog"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/strakefs/strake/fs/stats"
)

// logLines is a log's output, one line at a time.
type logLines chan string

func (l logLines) Write(line []byte) (int, error) {
	l <- string(line)
	return len(line), nil
}

func TestEachChangeIsLoggedOnceWithItsAuthor(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r, lines := stats.NewRegistry(), make(logLines, 16)
		new(fabric).join(t, Self{Name: "follower"}, r, func(o *Options) {
			o.Log = slog.New(slog.NewTextHandler(lines, nil))
			o.Interval = time.Second
		})
		for _, change := range []string{"added", "removed"} {
			r.Note(stats.Event{Subject: "node1", Title: "has connected"})
			r.Note(stats.Event{Kind: stats.EventChange, Subject: "eve", Title: change, By: "root"})
			synctest.Wait()
			if len(lines) != 1 {
				t.Fatalf("%d lines for one change", len(lines))
			}
			if got, want := <-lines, `msg=audit subject=eve change=`+change+` detail="" by=root`; !strings.Contains(got, want) {
				t.Errorf("the log has %q, want %q", got, want)
			}
		}
	})
}
