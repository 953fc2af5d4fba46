package admin

import (
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/strakefs/strake/fs/fid"
	"github.com/strakefs/strake/fs/status"
)

// The texts are those of the releases 0.1.0 and 0.2.0.
func TestStatusKeepsItsText(t *testing.T) {
	file := fid.FID{Seq: 0x200000401, OID: 1}
	started := time.Date(2026, 1, 2, 3, 4, 5, 0, time.UTC)
	for name, c := range map[string]struct {
		kind   Kind
		text   string
		status Status
	}{
		"idle": {kind: DrainJob},
		"running": {
			kind: DrainJob, text: "state: running\norder: close",
			status: Status{State: Running, Command: Command{Verb: Close}},
		},
		"page": {
			kind: DrainJob, text: "state: complete\norder: list [0x200000401:0x1:0x0]\nfids: [0x200000401:0x1:0x0]",
			status: Status{
				State: Complete, Command: Command{Verb: List, After: file},
				Reported: true, Progress: Progress{FIDs: []fid.FID{file}},
			},
		},
		"last page": {
			kind: DrainJob, text: "state: complete\norder: list\nfids: ",
			status: Status{State: Complete, Command: Command{Verb: List}, Reported: true},
		},
		"refused": {
			kind: DrainJob, text: "state: failed\norder: unused\nfiles: 2\nfolders: 1\nerrno: 39\nerror: in use\nfiles: many",
			status: Status{
				State: Failed, Command: Command{Verb: CheckRemove}, Err: status.Errorf(status.NotEmpty, "in use\nfiles: many"),
				Reported: true, Progress: Progress{Users: Users{Files: 2, Directories: 1}},
			},
		},
		"purged": {
			kind: DrainJob, text: "state: complete\norder: remove\nfiles: 0\nfolders: 0\npurged: 1\ntrash: 1 entries (/a)",
			status: Status{
				State: Complete, Command: Command{Verb: Remove},
				Reported: true, Progress: Progress{Users: Users{Purged: 1, Trash: "1 entries (/a)"}},
			},
		},
		"rebalanced": {
			kind: RebalanceJob, text: "state: complete\norder: start\nfiles_done: 3\nbytes_done: 9\nfiles_left: 1\nwhy: two\nlines",
			status: Status{
				State: Complete, Command: Command{Verb: Rebalance},
				Reported: true, Progress: Progress{Moved: Moved{Files: 3, Bytes: 9, FilesLeft: 1, Why: "two\nlines"}},
			},
		},
		"compacted": {
			kind: CompactJob, text: "state: complete\norder: start\nbytes: 5\nbytes_before: 8\nseconds: 1.5\npause_ms: 7",
			status: Status{
				State: Complete, Command: Command{Verb: Compact}, Took: 1500 * time.Millisecond, Reported: true,
				Progress: Progress{WrittenBytes: 5, Compacted: Compacted{BeforeBytes: 8, Pause: 7 * time.Millisecond}},
			},
		},
		"backed up": {
			kind: BackupJob,
			text: "state: complete\nfile: /a  b\nstarted: 2026-01-02T03:04:05Z\nseconds: 2.0\nbytes: 5\ntransno: 0x10\nkeys: 4",
			status: Status{
				State: Complete, Command: Command{Verb: Backup, File: "/a  b"}, Started: started, Took: 2 * time.Second,
				Reported: true, Progress: Progress{WrittenBytes: 5, BackedUp: BackedUp{Transno: 16, Keys: 4}},
			},
		},
	} {
		t.Run(name, func(t *testing.T) {
			if got := c.status.String(); got != c.text {
				t.Errorf("rendered %q, want %q", got, c.text)
			}
			if got := (Job{Kind: c.kind}).ParseStatus(c.text); !reflect.DeepEqual(got, c.status) {
				t.Errorf("parsed %#v, want %#v", got, c.status)
			}
		})
	}
}

// FuzzDrainOrder: a text is a command or is invalid, and only list takes an argument.
func FuzzDrainOrder(f *testing.F) {
	words := []string{"close", "open", "count", "move", "unused", "remove", "list", "cancel"}
	for _, seed := range slices.Concat(words, []string{"", "remove not", "list [0x200000401:0x1:0x0]", "list [", "list ::"}) {
		f.Add(seed)
	}
	f.Fuzz(func(t *testing.T, text string) {
		job := Job{Kind: DrainJob}
		c, err := job.ParseCommand(text)
		if (c.Verb == 0) != (status.Of(err) == status.Invalid) {
			t.Errorf("%q: %#v, %v", text, c, err)
		}
		text = strings.Join(strings.Fields(text), " ")
		if !strings.HasPrefix(text, "list ") && (err == nil) != slices.Contains(words, text) {
			t.Errorf("%q: %v", text, err)
		}
		if same, _ := job.ParseCommand(c.String()); same != c {
			t.Errorf("%#v comes back as %#v", c, same)
		}
	})
}

// FuzzStatus: whatever a server says, a status has an error exactly if it has failed.
func FuzzStatus(f *testing.F) {
	for _, seed := range []string{"", "state:", "state: odd", "\nstate: failed\nerrno: -1", "state: complete\nfids: ["} {
		f.Add(seed)
	}
	f.Fuzz(func(t *testing.T, text string) {
		for kind := range verbs {
			if s := (Job{Kind: kind}).ParseStatus(text); (s.State == Failed) != (s.Err != nil) {
				t.Errorf("%q: %v", text, s)
			}
		}
	})
}
