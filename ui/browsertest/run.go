package browsertest

import (
	"context"
	"encoding/json"
	"os"
	"os/exec"
	"path/filepath"
	"syscall"
	"testing"
	"time"
)

// assets is the folder of the page, seen from a package two below the module's root.
const assets = "../../assets"

// scriptTimeout ends a script that hangs.
const scriptTimeout = 8 * time.Minute

// Need skips a test where Chromium or Playwright is not installed; make test-full sees to both.
func Need(t testing.TB) {
	t.Helper()
	if _, err := exec.LookPath("chromium"); err != nil {
		t.Skip("chromium is not installed: run .ci/install")
	}
	if _, err := os.Stat(filepath.Join(assets, "node_modules/playwright-core")); err != nil {
		t.Skip("Playwright is not installed: run make bundle")
	}
}

// Run runs a script to its end, and fails the test if the script fails. answer is called on the test's goroutine for each request of
// the script; it may be nil if there are none.
func Run(t testing.TB, script string, settings map[string]any, answer func(words []string) string) {
	t.Helper()
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatalf("%s: %v", script, err)
		}
	}
	chromium, err := exec.LookPath("chromium")
	must(err)
	given, err := json.Marshal(settings)
	must(err)
	ctx, cancel := context.WithTimeout(t.Context(), scriptTimeout)
	defer cancel()
	cmd := exec.CommandContext(ctx, "../.ci/node", "exec node test/"+script)
	cmd.Dir, cmd.Stderr = assets, t.Output()
	cmd.Env = append(os.Environ(), "CHROMIUM="+chromium, "STRAKE_BROWSER="+string(given))
	// Playwright closes its browser on SIGINT.
	cmd.Cancel, cmd.WaitDelay = func() error { return cmd.Process.Signal(syscall.SIGINT) }, 10*time.Second
	in, err := cmd.StdinPipe()
	must(err)
	out, err := cmd.StdoutPipe()
	must(err)
	must(cmd.Start())
	defer func() {
		cancel()
		_ = cmd.Wait() // for an answer that has ended the test
	}()
	var words []string
	for requests := json.NewDecoder(out); requests.Decode(&words) == nil; {
		must(json.NewEncoder(in).Encode(answer(words)))
	}
	must(cmd.Wait())
}
