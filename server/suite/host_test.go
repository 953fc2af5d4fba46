package suite

import (
	"context"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strings"
	"testing"
	"time"
)

// hostScript is a script of testdata/host, behind the functions that they share.
func hostScript(t *testing.T, name string) string {
	t.Helper()
	return run(t, "testdata/host", "cat", "checks.sh", name)
}

// onOwnHost runs a script with mounts, processes and a network of its own, all of which end with it. $BIN is the binary, $SRC the
// repository, $W an empty folder. Such a test is of class host in .ci/schedule: for a moment it holds the mounts of the others.
func onOwnHost(t *testing.T, name string, env ...string) {
	t.Helper()
	needCluster(t)
	need(t, "unshare", "ip", "findmnt")
	bin, err := strakeBinary()
	must(t, err)
	work := t.TempDir()
	must(t, os.Chmod(filepath.Dir(work), 0o755))
	args := append([]string{"env", "BIN=" + bin, "SRC=" + moduleRoot(), "W=" + work}, env...)
	script := "findmnt -rn -o FSTYPE,TARGET | sed -n 's/^fuse[^ ]* //p' | xargs -r umount -cil || true; ip link set lo up\n" + hostScript(t, name)
	out, err := output(work, append(args, "unshare", "--mount-proc", "--pid", "--net", "--kill-child", "bash", "-c", script)...)
	if t.Log(out); err != nil {
		t.Fatal(err)
	}
}

// TestHost (cases 55, 58, 59): mount(8), fstab, mounting again, two file systems on a host, servers that are not root, doctor and diag.
func TestHost(t *testing.T) { onOwnHost(t, "mount.sh") }

func TestOrdinaryUserMounts(t *testing.T) {
	need(t, "fusermount3", "setpriv")
	onOwnHost(t, "user.sh")
}

func TestNothingLandsUnderTheMountPoint(t *testing.T) { onOwnHost(t, "guard.sh") }

// packaged makes a package of the binary.
func packaged(t *testing.T, kind, version string) string {
	t.Helper()
	needCluster(t)
	if !soak() {
		t.Skip("takes minutes and Debian's mirror: make test-packages")
	}
	bin, err := strakeBinary()
	must(t, err)
	said := strings.Fields(run(t, moduleRoot(), ".ci/package", kind, bin, version, t.TempDir()))
	return said[len(said)-1]
}

// debian makes a folder with Debian's base system.
func debian(t *testing.T) string {
	t.Helper()
	root := filepath.Join(t.TempDir(), "root")
	if from := os.Getenv("STRAKE_SUITE_DEBIAN"); from != "" {
		run(t, "", "cp", "-a", from, root)
	} else {
		need(t, "debootstrap")
		// It takes two minutes of a processor, and shares that with the builds of all tests. So only the job's own limit ends it.
		if out, err := exec.CommandContext(t.Context(), "debootstrap", "bookworm", root).CombinedOutput(); err != nil {
			t.Fatalf("debootstrap: %v\n%s", err, out)
		}
	}
	return root
}

func TestPackageInstallsUpgradesAndLeaves(t *testing.T) {
	onOwnHost(t, "deb.sh", "OLD="+packaged(t, "deb", "v1.0.0-rc1"), "NEW="+packaged(t, "deb", "v1.0.0"), "ROOT="+debian(t))
}

func TestPackageManualsAndCompletions(t *testing.T) {
	need(t, "man", "zsh", "fish")
	onOwnHost(t, "tar.sh", "TAR="+packaged(t, "tar", "v1.0.0"))
}

func TestPackageImageRunsEachRole(t *testing.T) {
	if need(t, "buildah"); !soak() {
		t.Skip("make test-packages")
	}
	onOwnHost(t, "image.sh")
}

// TestPackageUnderSystemd boots Debian with its own kernel, twice: units, watchdog, fstab at boot and at shutdown, automount, autofs.
func TestPackageUnderSystemd(t *testing.T) { bootTwice(t, "systemd.sh") }

// TestPackageUnitsUnderSystemd: the system call filter, the order of jobs, the end of restarts, the budgets under MemoryMax=, and
// the mount point of a stopped service.
func TestPackageUnitsUnderSystemd(t *testing.T) { bootTwice(t, "units.sh") }

// bootTwice runs a script of testdata/host at two boots of a Debian that has the package in /strake.deb.
func bootTwice(t *testing.T, script string) {
	t.Helper()
	if need(t, "qemu-system-x86_64", "mkfs.ext4"); runtime.GOARCH != "amd64" {
		t.Skip("the machine is one of amd64")
	}
	deb, root := packaged(t, "deb", "v1.0.0"), debian(t)
	must(t, os.WriteFile(root+"/trial", []byte(hostScript(t, script)), 0o644))
	must(t, os.WriteFile(root+"/etc/systemd/system/trial.service", []byte("[Unit]\nAfter=multi-user.target\nFailureAction=poweroff-force\n"+
		"[Service]\nExecStart=/bin/bash /trial\nStandardOutput=tty\nTTYPath=/dev/ttyS0\n[Install]\nWantedBy=multi-user.target\n"), 0o644))
	shell(t, root, `cp `+deb+` strake.deb
		printf '#!/bin/sh\nexit 101\n' >usr/sbin/policy-rc.d; chmod +x usr/sbin/policy-rc.d
		DEBIAN_FRONTEND=noninteractive chroot . apt-get -qy --no-install-recommends install linux-image-cloud-amd64 autofs dbus
		chroot . systemctl enable trial; chroot . systemctl mask serial-getty@ttyS0 timers.target
		mkfs.ext4 -q -d . ../disk 8G`)
	// The guest's clock counts its instructions (-icount), so that a busy host makes no timeout expire in it. This one only ends a hang.
	ctx, cancel := context.WithTimeout(t.Context(), 2*time.Hour)
	defer cancel()
	for _, want := range []string{"first boot: passed", "second boot: passed"} {
		machine := exec.CommandContext(ctx, "qemu-system-x86_64", "-accel", "tcg", "-icount", "shift=1,sleep=off", "-cpu", "Westmere", "-m", "2G",
			"-display", "none", "-no-reboot", "-nic", "none", "-chardev", "stdio,id=console,logfile=../console", "-serial", "chardev:console",
			"-drive", "file=../disk,format=raw,if=virtio,cache=unsafe", "-kernel", "vmlinuz", "-initrd", "initrd.img",
			"-append", "root=/dev/vda rw console=ttyS0 quiet panic=-1 mitigations=off systemd.show_status=false SYSTEMD_LOG_SECCOMP=1")
		machine.Dir = root
		out, err := machine.CombinedOutput()
		t.Log(string(out))
		if err != nil || !strings.Contains(string(out), want) {
			t.Errorf("no %q: %v", want, err)
		}
	}
}
