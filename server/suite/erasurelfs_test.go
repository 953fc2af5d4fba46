package suite

import (
	"strings"
	"testing"
)

// lfs gives files erasure codes, shows and finds them, and keeps their redundancy when it moves them.
func TestErasureCodeCommands(t *testing.T) {
	t.Parallel()
	c := newCodedCluster(t, clusterOptions{servers: 3})
	do := func(script, want string) {
		t.Helper()
		out := shell(t, c.mnt, strings.ReplaceAll(script, "lfs ", c.toolBinary(t)+" lfs "))
		if !strings.Contains(strings.Join(strings.Fields(out), " "), want) {
			t.Errorf("%s\nprints %q, want %q", script, out, want)
		}
	}
	do(`mkdir wide; lfs setstripe --ec 4+2 wide 2>&1`, "needs 6 failure domains, and the file system has 3")
	do(`seq 2500000 >f; lfs migrate --ec 2+1 -S 256k f; lfs getstripe --ec f; lfs getstripe --ec-map f`, "ec_state: mirrored")
	do(`lfs mirror resync f; lfs getstripe --ec-map f`, "ec: 2+1 ec_state: coded")
	do(`lfs mirror verify -v f`, "the parity fits the data")
	do(`echo "[$(lfs find . --ec 2+1 ! --degraded)]"`, "[./f]")
	if out := run(t, "", c.toolBinary(t), "check", "--mount", c.mnt); !strings.Contains(out, "nothing found") {
		t.Errorf("check: %s", out)
	}
	do(`lfs mirror extend -r -N=2 .; lfs getstripe --ec f wide`, "0 files extended to 2 mirrors 2+1 4+2")
	do(`lfs getstripe -y f >yaml; lfs setstripe --yaml yaml y; lfs setstripe --copy f c; lfs getstripe --ec -z y c`,
		strings.TrimSpace(strings.Repeat("lmm_extension_size: 1073741824 lmm_ec: 2+1 ", 2)))
	do(`lfs migrate f; lfs getstripe --ec f; lfs getstripe -z f`, "2+1 1073741824")
	do(`lfs mirror resync f; lfs getstripe f`, "lmm_parity:")
	do(`cp f g; lfs migrate --ec 2+1 g; lfs migrate -c 1 f; lfs getstripe --ec f; lfs getstripe -N f; seq 2500000 | cmp - f`, "none 2")
	do(`lfs mirror resync g; lfs getstripe g`, "lmm_ec_state: coded") // The check at the end of the test meets a coded file.
}
