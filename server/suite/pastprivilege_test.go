package suite

import "testing"

// TestThePastGrantsNoPrivilege removes a set-user-ID program, one with a capability and a device, which a user owns or could use.
func TestThePastGrantsNoPrivilege(t *testing.T) {
	need(t, "setpriv", "setfattr", "getfattr")
	c := newCluster(t, layoutProcesses, clusterOptions{})
	_, err := c.lctlOf(t, []string{"mds"}, "set_param", "-P", "mdt.*.trash_enabled=1")
	must(t, err)
	helpers := "STRAKE=" + c.toolBinary(t) + `
		user() { setpriv --reuid 1001 --regid 1001 --clear-groups "$@"; }
		refused() { why=$1; shift; if out=$("$@" 2>&1); then echo "allowed: $*"; false; else echo "$out" >&2; echo "$out" | grep -q "$why"; fi; }
		`
	c.script(t, helpers+`chmod 777 .; mkdir -m 777 d; cd d
		for name in setuid setgid capable plain; do cp "$(command -v id)" $name; done
		chown 1001:0 setgid capable plain; chmod 4755 setuid; chmod 2755 setgid
		setfattr -n security.capability -v 0x0100000200200000000000000000000000000000 capable
		mknod -m 666 device c 1 5; chown 1001 device
		test "$(user ./setuid -u)" = 0; user head -c 1 device >/dev/null`)
	c.makeSnapshot(t, "one")
	c.script(t, helpers+`cd d; exec 9<setuid; rm setuid setgid capable plain device
		refused denied user /proc/self/fd/9 -u
		for name in setgid capable device; do refused "ask root" user "$STRAKE" lfs trash restore $name; done
		user "$STRAKE" lfs trash restore plain; lfs trash restore device
		cd ../.snapshots/one/d; ls -l >/dev/null
		test "$(stat -c %a setuid setgid device | xargs)" = "4755 2755 666"; getfattr -n security.capability capable
		for name in setuid setgid capable; do refused denied user ./$name -u; user cmp $name plain; done
		user ./plain -u
		refused denied user head -c 1 device`)
}
