package audit

import (
	"cmp"
	"encoding/json"
	"fmt"
	"os"
	"os/user"
	"strconv"
	"strings"

	"github.com/strakefs/strake/fs/stats"
	"github.com/strakefs/strake/internal/admin"
)

// Trail records one user's changes as events. Call its methods after a change has been accepted.
type Trail struct {
	Registry *stats.Registry
	// By names the user and where the user is.
	By string
}

// Note records a change. title is the rest of a sentence that begins with subject.
func (t Trail) Note(subject, title string) {
	t.Registry.Note(stats.Event{Kind: stats.EventChange, Subject: subject, Title: title, By: t.By})
}

// drainTitles are for the verbs of a drain that change something. The drain may yet refuse them, and records how they end.
var drainTitles = map[admin.Verb]string{
	admin.Close:  "was asked to take no new objects",
	admin.Open:   "is to take new objects again",
	admin.Move:   "had its drain requested",
	admin.Remove: "had its removal requested",
	admin.Cancel: "had its drain stopped",
}

// Set records that the parameters at paths, which pattern has matched, were set. Some parameters are set only to query them, which is no change.
func (t Trail) Set(pattern string, paths []string, value string) {
	var others []string
	for _, path := range paths {
		if command := nodemapCommand(path); command != "" {
			t.nodemapChanged(command + " " + value)
		} else {
			others = append(others, path)
		}
	}
	if paths = others; len(paths) == 0 {
		return
	}
	if len(paths) == 1 {
		pattern = paths[0]
	}
	value = strings.TrimSpace(value)
	switch ost, drain := strings.CutPrefix(pattern, admin.Job{Kind: admin.DrainJob}.Param()); {
	case pattern == "health", pattern == "processes", pattern == "process.stacks", pattern == "process.collect", pattern == "process.profile":
	case strings.HasSuffix(pattern, ".scrub") && value == "status":
	case drain:
		command, _ := admin.Job{Kind: admin.DrainJob}.ParseCommand(value) // The drain has accepted it.
		if title := drainTitles[command.Verb]; title != "" {
			t.Note(ost, title)
		}
	case pattern == "mgs.MGS.nodemap":
		t.nodemap(value)
	default:
		t.Note(pattern, fmt.Sprintf("was set to %q", value))
	}
}

func (t Trail) nodemap(command string) {
	var c struct{ Verb, Name, Range, IDType, Idmap, Property, Value string }
	if json.Unmarshal([]byte(command), &c) != nil || c.Verb == "info" || strings.HasPrefix(c.Verb, "test_") {
		return
	}
	t.nodemapChanged(fmt.Sprintln(c.Verb, c.Name, c.Range, c.IDType, c.Idmap, c.Property, c.Value))
}

// nodemapChanged has the command in Cause, where scripts expect it.
func (t Trail) nodemapChanged(command string) {
	cause := strings.Join(strings.Fields(command), " ")
	t.Registry.Note(stats.Event{Kind: stats.EventChange, Subject: "nodemaps", Title: "were changed", Cause: cause, By: t.By})
}

// nodemapCommand returns the nodemap command that setting a parameter amounts to, or "".
func nodemapCommand(path string) string {
	switch rest, ok := strings.CutPrefix(path, "nodemap."); {
	case !ok:
		return ""
	case rest == "active":
		return "activate"
	case rest == "capability_lifetime":
		return "lifetime"
	default:
		return "modify " + strings.ReplaceAll(rest, ".", " ")
	}
}

// LocalUser names the user of a process on this host, as in "root on mds1". After sudo or su it is "alice as root on mds1", if /proc shows that.
func LocalUser(uid uint32, pid int32) string {
	name := func(id string) string {
		if u, err := user.LookupId(id); err == nil {
			return u.Username
		}
		return "uid " + id
	}
	const noLogin = "4294967295"
	id := strconv.FormatUint(uint64(uid), 10)
	who := name(id)
	if login, err := os.ReadFile(fmt.Sprintf("/proc/%d/loginuid", pid)); err == nil && string(login) != id && string(login) != noLogin {
		who = name(string(login)) + " as " + who
	}
	host, _ := os.Hostname()
	return who + " on " + cmp.Or(host, "this host")
}
