package bench

import (
	"bytes"
	"encoding/json"
	"io"
	"os"
	"slices"
	"strings"
	"testing"
	"time"
)

func TestPeersVerdicts(t *testing.T) {
	type rounds = map[string][]int64
	for name, c := range map[string]struct {
		row    string
		rates  rounds
		want   string // in the text
		missed bool
	}{
		"no bar":                    {"create-1", rounds{strakeTLS: {10}, "moose": {20}}, "create-1 moose 0.50", false},
		"no peer":                   {randRead, rounds{strakeTLS: {10}, loopback: {20}}, "rand-read loopback 0.50", false},
		"only MooseFS has bars":     {randRead, rounds{strakeTLS: {13}, "moose": {10}, "nfs": {26}}, "bar rand-read nfs 0.50", false},
		"wide limits":               {shareCreate, rounds{strakeTLS: {10, 30, 30}, "moose": {10, 10, 10}}, "3.00 1.00 to 3.00", true},
		"a slow disk is no excuse":  {streamRead, rounds{strakeTLS: {100}, "moose": {100}, bareDisk: {100}}, "1.5 does not hold", true},
		"fast but costly":           {treeRead, rounds{strakeTLS: {40}, "moose": {10}}, "tree-read moose 0.25 0.25 to 0.25 1.0 does not hold", true},
		"as fast for the same CPU":  {treeRemove, rounds{strakeTLS: {200}, "moose": {200}}, "200 ±0% (2.00)", false},
		"no second mount":           {shareRead, rounds{strakeTLS: {1}}, "(--second-mount nfs=DIR) and is left out of share-read", false},
		"write-back beside memory":  {"mkdir-16", rounds{strakeTLS: {1}, strakeWriteback: {7}, inMemory: {10}}, "mkdir-16 in-memory 0.70", true},
		"write-back beside default": {"small-create", rounds{strakeTLS: {1}, strakeWriteback: {2}, inMemory: {10}}, "1.8 holds", false},
		"hard beside easy":          {hardWrite, rounds{strakeTLS: {100}, "moose": {10}, loopback: {1}}, "hard-write easy-write 0.25", true},
	} {
		t.Run(name, func(t *testing.T) {
			o, found := &peersOptions{only: []string{c.row}, peers: []peerMount{{name: "moose", secondDir: "second"}, {name: "nfs"}}}, peerSamples{}
			_, o.writeback = c.rates[strakeWriteback]
			if err := o.chooseRows(); err != nil {
				t.Fatal(err)
			}
			for column, rates := range c.rates {
				for _, n := range rates {
					for cell, count := range map[peerCell]int64{{c.row, column}: n, {easyWrite, column}: 4 * n} {
						found[cell] = append(found[cell], peerSample{Rate: Rate{Count: count, Elapsed: time.Second}, machineCPU: time.Duration(n) * cpuTick})
					}
				}
			}
			var out bytes.Buffer
			r := o.report(found)
			if err := r.print(&out); err != nil || len(r.Missed) > 0 != c.missed || !strings.Contains(strings.Join(strings.Fields(out.String()), " "), c.want) {
				t.Errorf("%v, missed %v:\n%s", err, r.Missed, &out)
			}
		})
	}
}

func TestPeersRefuses(t *testing.T) {
	for line, want := range map[string]string{"/mnt": "NAME=DIR", "a=DIR a=DIR": "taken", "--only ls,x": "no row", "--restart b=true a=DIR": "name of a peer", "--second-mount a a=DIR": "NAME=DIR"} {
		if err := runLine(t.Context(), io.Discard, "peers "+line, usersFolder(t)); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: %v", line, err)
		}
	}
}

func TestPeersRefusesUnrelatedSecondMount(t *testing.T) {
	o, base := &peersOptions{peers: []peerMount{{name: "a", dir: usersFolder(t), secondDir: usersFolder(t)}}}, t.TempDir()
	field, err := o.start(t.Context(), base)
	if left := dismiss(field, base); left != nil || err == nil || !strings.Contains(err.Error(), "does not show") {
		t.Errorf("%v; cleaning up: %v", err, left)
	}
}

func TestPeersSelectsGroups(t *testing.T) {
	for only, want := range map[string]int{"one-client": 20, "sharing": 5, "tree,ls": 5, "same-host": 4} {
		o := &peersOptions{only: strings.Split(only, ",")}
		if err := o.chooseRows(); err != nil || len(o.rows) != want {
			t.Errorf("%s: %v, %v", only, o.rows, err)
		}
	}
}

func TestPeersMachineCPU(t *testing.T) {
	if got, err := busyTime("cpu  1 2 4 8 16 32 64 128 0 0\ncpu0 1"); err != nil || got != 1030*time.Millisecond {
		t.Errorf("%v, %v", got, err)
	}
	if _, err := busyTime("cpu  1 2\n"); err == nil {
		t.Error("a short line is accepted")
	}
}

func TestPeersKeepsProcessorsAwake(t *testing.T) {
	device := t.TempDir() + "/latency"
	if condition, _ := keepAwake(device); !strings.Contains(condition, "for no system") {
		t.Errorf("without a device: %s", condition)
	}
	if err := os.WriteFile(device, nil, 0o600); err != nil {
		t.Fatal(err)
	}
	condition, release := keepAwake(device)
	during, _ := holds(os.Getpid(), device)
	release()
	after, _ := holds(os.Getpid(), device)
	if written, _ := os.ReadFile(device); !during || after || string(written) != "\x00\x00\x00\x00" || !strings.Contains(condition, "for all systems") {
		t.Errorf("%s: held %v, then %v; wrote %q", condition, during, after, written)
	}
}

func TestPeersMeasuresEveryRow(t *testing.T) {
	if _, err := os.Stat("/dev/fuse"); err != nil || os.Geteuid() != 0 {
		t.Skip("needs root and /dev/fuse")
	}
	t.Setenv("GORACE", "atexit_sleep_ms=0")
	t.Setenv("STRAKE_WAKEUP_LATENCY", "off") // Busy-waiting would take CPU time from other tests.
	const line = "peers --json --dir DIR --rounds 1 --items 16 --dirs 16 --files 4 --records 2 --size 2m --time 20ms --plain=false --drop-caches=false" +
		" --shared-files 3 --tree-entries 20 --pause 0 --writeback --replicated x=DIR --second-mount x=DIR"
	var out bytes.Buffer
	var r peersReport
	if err := runLine(t.Context(), &out, line, usersFolder(t)); err != nil || json.Unmarshal(out.Bytes(), &r) != nil || len(r.Rows) != 31 {
		t.Fatalf("%v, %s", err, &out)
	}
	if text := strings.Join(r.Conditions, "\n"); !strings.Contains(text, "x has one client only") || !strings.Contains(text, "near_reads=0") {
		t.Errorf("conditions:\n%s", text)
	}
	for _, l := range r.Rows {
		want := map[rowGroup][]string{oneClientRows: {strakeTLS, loopback, "x"}, sharingRows: {strakeTLS, "x"}, treeRows: {strakeTLS, "x"}, sameHostRows: {strakeTLS}}[l.Group]
		if l.Row == streamWrite || l.Row == streamRead || l.Row == randRead {
			want = append(want, bareDisk)
		}
		if l.Group == oneClientRows && l.Unit == inOps && l.Row != randRead && l.Row != randWrite {
			want = slices.Insert(want, 1, inMemory)
		}
		if want = slices.Insert(want, 1, strakeWriteback); l.Row == "create-1" && l.writebackFigure().Requests == 0 {
			t.Error("no request is counted")
		}
		want = slices.Insert(want, 1, strakeReplicated)
		if !slices.EqualFunc(l.Figures, want, func(f peerFigure, name string) bool {
			return f.System == name && f.Median > 0 && len(f.MachineCPURounds) == 1
		}) {
			t.Errorf("%s: %+v, want %v", l.Row, l.Figures, want)
		}
		if f := l.Figures[0]; l.Row == streamWrite && (f.ServerCPU <= 0 || f.ClientCPU <= 0) {
			t.Errorf("no CPU time: %+v", f)
		}
	}
}
