package doctor

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/strakefs/strake/internal/admin"
	"github.com/strakefs/strake/internal/health"
	"github.com/strakefs/strake/ui/param"
)

// eachProcess calls f for the chosen processes of this host, with an error for one that is there and does not answer.
func (e *exam) eachProcess(ctx context.Context, f func(socket string, p *param.Process, err error)) {
	sockets := e.sockets
	if len(sockets) == 0 {
		sockets = param.Sockets(param.Folders())
	}
	for _, socket := range sockets {
		if e.fsname != "" && param.Foreign(socket, e.fsname) {
			continue
		}
		p, err := param.Dial(ctx, socket)
		if !param.Gone(err) || len(e.sockets) > 0 {
			f(socket, p, err)
		}
		if err == nil {
			p.Close()
		}
	}
}

func (e *exam) checkProcesses(ctx context.Context) {
	e.area = "versions"
	e.say(ok, "", "this binary is %s", e.version)
	e.eachProcess(ctx, func(socket string, p *param.Process, err error) {
		e.area = "health"
		switch {
		case errors.Is(err, fs.ErrPermission):
			e.say(warn, "Run doctor as root.", "%s is another user's, and was not asked", socket)
		case err != nil:
			e.say(fail, "If it is stopped, kill -CONT it; if it hangs, kill -QUIT ends it and logs where.", "%s: %v", socket, err)
		default:
			e.checkProcess(p)
		}
	})
}

func (e *exam) checkProcess(p *param.Process) {
	who := fmt.Sprintf("%s (pid %d)", p.Role, p.PID)
	unneeded := e.checkHealth(who, p)
	e.checkPrivileges(who, p)
	var data []string
	if nodes, _ := p.Get("process.data", false); len(nodes) == 1 && nodes[0].Text != "" {
		data = strings.Split(nodes[0].Text, "\n")
	}
	e.data = append(e.data, data...)
	e.limitsOf(who, strconv.Itoa(p.Worker), uint64(len(data)))
	e.area = "versions"
	if p.Version != "" && p.Version != e.version {
		e.say(warn, "Restart it, or mount again, in the order of upgrade.md.", "%s runs %s", who, p.Version)
	}
	var others []other
	if command(p, "processes", &others) == nil { // an older process cannot tell
		e.judgeOthers(p.FSName, others)
	}
	imports, _ := p.Get("*.*.import", false)
	for _, n := range imports {
		if !slices.ContainsFunc(unneeded, func(ost string) bool { return strings.Contains(n.Name, "."+ost+"-") }) {
			e.judgeImport(who, n.Text)
		}
	}
}

// command sets a parameter that answers with JSON.
func command(p *param.Process, name string, answer any) error {
	nodes, err := p.Set(name, "now")
	if err != nil || len(nodes) != 1 {
		return errors.Join(fmt.Errorf("no answer for %s", name), err)
	}
	return errors.Join(nodes[0].Err, json.Unmarshal([]byte(nodes[0].Text), answer))
}

// levels has the findings of health that doctor repeats.
var levels = map[admin.Severity]level{admin.Hint: note, admin.Warning: warn, admin.Critical: fail}

// checkHealth returns the OSTs that are down and that no file needs.
func (e *exam) checkHealth(who string, p *param.Process) []string {
	var report health.Report
	if err := command(p, "health", &report); err != nil {
		e.say(warn, "See its log.", "%s: %v", who, err)
		return nil
	}
	switch {
	case report.Exit == 0:
		e.say(ok, "", "%s: %s", p.FSName, report.Health.Title)
	case len(report.Health.Findings) == 0:
		e.say(warn, "See lctl health.", "%s: %s", p.FSName, report.Health.Title)
	}
	for _, f := range report.Health.Findings {
		for _, t := range f.Targets {
			f.Title += "; " + t.Name + " " + t.Title
		}
		for _, effect := range f.Effects {
			f.Title += ". " + effect.Subject + " " + effect.Title
		}
		if l, found := levels[f.Severity]; found {
			e.say(l, f.Remedy, "%s %s", f.Subject, f.Title)
		}
	}
	if report.Redundancy == nil {
		return nil
	}
	if t := report.Redundancy.Tolerance; t.Summary != "" {
		e.say(note, t.Advice, "%s: %s", p.FSName, t.Summary)
	}
	return report.Redundancy.Unneeded
}

// other is another process of a file system, on any host.
type other struct {
	Node, Version string
	SkewMs        int64
}

// skewFrom is from when on a clock is wrong: less may be the way that its report took.
const skewFrom = 2 * time.Second

func (e *exam) judgeOthers(fsname string, others []other) {
	inStep, same := len(others) > 0, len(others) > 0
	for _, o := range others {
		if skew := (time.Duration(o.SkewMs) * time.Millisecond).Abs(); skew > skewFrom {
			e.area, inStep = "clock", false
			e.say(warn, keepTime, "the clock of %s is %v off this one", o.Node, skew.Round(time.Second))
		}
		if o.Version != "" && o.Version != e.version {
			e.area, same = "versions", false
			e.say(note, "Finish the upgrade (upgrade.md).", "%s runs %s", o.Node, o.Version)
		}
	}
	if e.area = "clock"; inStep {
		e.say(ok, "", "the nodes of %s that report agree within %v", fsname, skewFrom)
	}
	if e.area = "versions"; same {
		e.say(ok, "", "no node of %s reports another version", fsname)
	}
}

var importLine = regexp.MustCompile(`(?m)^ *(\w+): (.*)$`)

// judgeImport reads the parameter import of a connection.
func (e *exam) judgeImport(who, text string) {
	e.area = "network"
	f := map[string]string{}
	for _, m := range importLine.FindAllStringSubmatch(text, -1) {
		f[m[1]] = m[2]
	}
	switch {
	case f["state"] == "FULL":
		e.say(ok, "", "%s is connected", f["target"])
	case f["last_error"] != "":
		e.say(fail, "If the server refuses this node, do what it says. Else start it; check the address, and that firewalls let the port through.",
			"%s does not reach %s at %s: %s", who, f["target"], f["failover_nids"], f["last_error"])
	}
}
