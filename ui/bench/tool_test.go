package bench

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"
)

// runLine runs `strake bench` with the words of a line, where DIR stands for dir.
func runLine(ctx context.Context, out io.Writer, line, dir string) error {
	cmd := NewCommand()
	cmd.SetOut(out)
	cmd.SilenceErrors, cmd.SilenceUsage = true, true
	cmd.SetArgs(strings.Fields(strings.ReplaceAll(line, "DIR", dir)))
	return cmd.ExecuteContext(ctx)
}

// usersFolder has a file of the user's, and must have that and nothing else when the test ends.
func usersFolder(t *testing.T) string {
	dir := t.TempDir()
	if err := os.WriteFile(dir+"/f0", []byte("mine"), 0o644); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		left, _ := os.ReadDir(dir)
		if text, err := os.ReadFile(dir + "/f0"); len(left) != 1 || string(text) != "mine" {
			t.Errorf("left: %v, %q, %v", left, text, err)
		}
	})
	return dir
}

func TestToolsCountAndCleanUp(t *testing.T) {
	const warm = " --drop-caches=false"
	for line, want := range map[string]string{
		"createmany -o -u -n 7 --threads 3":                 "open/close 7;unlink 7;",
		"createmany -mu -n 7":                               "create 7;unlink 7;",
		"createmany -du -n 7":                               "mkdir 7;rmdir 7;",
		"md -F -p 2 -n 3 -u -N 1 -w 1k -e 1k -z 1 -b 2 DIR": "Tree creation 3;File creation 6;File stat 6;File read 6;File removal 6;Tree removal 3;",
		"stream -b 10k -t 4KiB -W -C" + warm:                "write 20480;read 20480;verify 20480;",
		"stream --shared -p 3 -b 100 -t 100 -s 5 -w" + warm: "write 1500;",
		"rand --buffered --size 64k --time 20ms" + warm:     `read, buffered \d+;write, buffered \d+;`,
		"small -n 5":                       "create.write.close 5;open.read.close 5;list.stat 5;unlink 5;",
		"ls -n 5" + warm:                   "create 5;list, just created 5;list, warm 5;",
		"ls -n 5 -l --remount true" + warm: "create 5;list, just created 5;list, cold 5;list, warm 5;",
	} {
		t.Run(line[:2], func(t *testing.T) {
			var out bytes.Buffer
			var r toolReport
			if err := runLine(t.Context(), &out, line+" -i 2 --json DIR", usersFolder(t)); err != nil || json.Unmarshal(out.Bytes(), &r) != nil {
				t.Fatalf("%s: %v, %s", line, err, &out)
			}
			got := ""
			for _, v := range r.Results {
				got += fmt.Sprintf("%s %d;", v.Operation, v.Iterations[1].Count)
			}
			if !regexp.MustCompile("^" + want + "$").MatchString(got) {
				t.Errorf("%s: %s, want %s", line, got, want)
			}
		})
	}
}

func TestToolsRefuse(t *testing.T) {
	for line, want := range map[string]string{
		"md":                          "name the folder",
		"md DIR/f0":                   "not a directory",
		"md DIR /":                    "does not show",
		"md -e 1 DIR":                 "more than -w",
		"md -z 99 -b 99 DIR":          "folders",
		"small -n 0 DIR":              "not a number from 1",
		"stream -b 99999999p DIR":     "not a size",
		"stream -b 1p -s 9999 DIR":    "1 PiB",
		"rand --size 1k DIR":          "larger than",
		"rand --time 0 DIR":           "above 0",
		"createmany -m -d DIR":        "mknod",
		"ls -n 3 --remount false DIR": "exit status 1",
	} {
		if err := runLine(t.Context(), io.Discard, line, usersFolder(t)); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: %v, want %q", line, err, want)
		}
	}
}

// interrupter ends a context at the first line that is printed.
type interrupter struct {
	bytes.Buffer
	cancel func()
}

func (w *interrupter) Write(b []byte) (int, error) {
	w.cancel()
	return w.Buffer.Write(b)
}

func TestCreateManyInterrupted(t *testing.T) {
	ctx, cancel := context.WithCancel(t.Context())
	out := &interrupter{cancel: cancel}
	err := runLine(ctx, out, "createmany -t 60 --interval 10ms DIR", usersFolder(t))
	lines := regexp.MustCompile(`^( - open/close \d+ \(time \S+ total \S+ last \S+\)\n)+total: \d+ open/close in \S+ seconds: \S+ ops/second\n$`)
	if !errors.Is(err, context.Canceled) || !lines.Match(out.Bytes()) {
		t.Errorf("%v, %s", err, out)
	}
}

func TestCreateManyLeavesItsFiles(t *testing.T) {
	var out bytes.Buffer
	dir := t.TempDir()
	err := runLine(t.Context(), &out, "createmany -n 9 DIR", dir)
	if left, _ := filepath.Glob(dir + "/*/0/f*"); err != nil || len(left) != 9 || !strings.Contains(out.String(), "stays in "+dir) {
		t.Errorf("%v, %v, %s", err, left, &out)
	}
}

func TestToolTable(t *testing.T) {
	var r toolReport
	for _, mib := range []int64{4, 12, 8} {
		r.add("write", inMiB, Rate{Count: mib << 20, Elapsed: 2 * time.Second})
	}
	var out bytes.Buffer
	if r.table(&out); !regexp.MustCompile(`write +6.000 +2.000 +4.000 +2.000\n`).Match(out.Bytes()) {
		t.Error(&out)
	}
}
