package browsertest

import (
	"flag"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
)

// isolatedEnv is set in the process that Delegated starts.
const isolatedEnv = "BROWSERTEST_ISOLATED"

// Delegated runs the top-level test t in a child process with its own network namespace, and reports true: the caller then returns.
// In that child, and on a host that allows no namespace, it reports false and the caller runs the test. It skips as Need does.
//
// Chromium aborts its requests with ERR_NETWORK_CHANGED whenever any interface gains or loses an address, and other tests create and
// remove interfaces on the same host.
func Delegated(t *testing.T) bool {
	t.Helper()
	Need(t)
	isolate := []string{"--net", "sh", "-c", `ip link set lo up && exec "$@"`, "sh"}
	if os.Getenv(isolatedEnv) != "" || exec.Command("unshare", append(isolate, "true")...).Run() != nil {
		return false
	}
	// Finding a recent node may take a download, which the child cannot make.
	find := exec.Command("../.ci/node", "command -v node")
	find.Dir = assets
	find.Stderr = t.Output()
	node, err := find.Output()
	if err != nil {
		t.Fatalf("find node: %v", err)
	}
	args := append(isolate, os.Args[0], "-test.run=^"+t.Name()+"$")
	for _, name := range []string{"test.short", "test.timeout"} {
		args = append(args, "-"+name+"="+flag.Lookup(name).Value.String())
	}
	if testing.Verbose() {
		args = append(args, "-test.v")
	}
	child := exec.Command("unshare", args...)
	child.Env = append(os.Environ(), isolatedEnv+"=1", "PATH="+filepath.Dir(strings.TrimSpace(string(node)))+":"+os.Getenv("PATH"))
	out := t.Output()
	child.Stdout = out
	child.Stderr = out
	if err := child.Run(); err != nil {
		t.Fatalf("in its own network namespace: %v", err)
	}
	return true
}
