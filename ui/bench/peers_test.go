package bench

import (
	"bytes"
	"encoding/json"
	"io"
	"os"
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
		"measured replaces recorded": {"create-1", rounds{strakeTLS: {4000}, "moose": {2000}, loopback: {5962}}, "create-1 moose 2.00", false},
		"recorded is scaled":         {"create-1", rounds{strakeTLS: {3340}, "moose": {2000}, loopback: {2 * 5962}}, "create-1 ~JuiceFS 1.00", true},
		"wide limits":                {"create-1", rounds{strakeTLS: {10, 30, 30}, "moose": {10, 10, 10}, loopback: {1, 1, 1}}, "3.00 1.00 to 3.00", true},
		"the disk caps the bar":      {streamRead, rounds{strakeTLS: {100}, "moose": {100}, loopback: {1}, bareDisk: {110}}, "stream-read disk 0.91", false},
		"a fast disk does not":       {streamRead, rounds{strakeTLS: {115}, "moose": {100}, loopback: {1}, bareDisk: {121}}, "1.2 does not hold", true},
		"nor that of writes":         {streamWrite, rounds{strakeTLS: {100}, "moose": {100}, loopback: {1}, bareDisk: {100}}, "1.5 does not hold", true},
		"hard beside easy":           {hardWrite, rounds{strakeTLS: {100}, "moose": {10}, loopback: {1}}, "hard-write easy-write 0.25", true},
	} {
		t.Run(name, func(t *testing.T) {
			o, found := &peersOptions{only: []string{c.row}, peers: []peerMount{{name: "moose"}}}, peerSamples{}
			if err := o.chooseRows(); err != nil {
				t.Fatal(err)
			}
			for column, rates := range c.rates {
				for _, n := range rates {
					for cell, count := range map[peerCell]int64{{c.row, column}: n, {easyWrite, column}: 4 * n} {
						found[cell] = append(found[cell], peerSample{Rate: Rate{Count: count, Elapsed: time.Second}})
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
	for line, want := range map[string]string{"/mnt": "NAME=DIR", "a=DIR a=DIR": "taken", "--only ls,x": "no row", "--restart b=true a=DIR": "name of a peer"} {
		if err := runLine(t.Context(), io.Discard, "peers "+line, usersFolder(t)); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: %v", line, err)
		}
	}
}

func TestPeersMeasuresEveryRow(t *testing.T) {
	if _, err := os.Stat("/dev/fuse"); err != nil || os.Geteuid() != 0 {
		t.Skip("needs root and /dev/fuse")
	}
	t.Setenv("GORACE", "atexit_sleep_ms=0")
	t.Setenv("STRAKE_WAKEUP_LATENCY", "off") // Nothing to wait for between systems.
	const line = "peers --json --dir DIR --rounds 1 --items 16 --dirs 16 --files 4 --records 2 --size 2m --time 20ms --plain=false --drop-caches=false --near-reads=false x=DIR"
	var out bytes.Buffer
	var r peersReport
	if err := runLine(t.Context(), &out, line, usersFolder(t)); err != nil || json.Unmarshal(out.Bytes(), &r) != nil || len(r.Rows) != 20 {
		t.Fatalf("%v, %s", err, &out)
	}
	for _, l := range r.Rows {
		for i, want := range []string{strakeTLS, loopback, "x", "MooseFS"} {
			if f := l.Figures[i]; f.System != want || f.Median <= 0 || f.Recorded != (want == "MooseFS") {
				t.Errorf("%s: %+v, want %s", l.Row, f, want)
			}
		}
		if f := l.Figures[0]; l.Row == streamWrite && (f.ServerCPU <= 0 || f.ClientCPU <= 0) {
			t.Errorf("no CPU time: %+v", f)
		}
	}
}
