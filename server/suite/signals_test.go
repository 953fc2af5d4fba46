package suite

import (
	"bufio"
	"fmt"
	"io"
	"os"
	"os/exec"
	"testing"
	"time"
)

func TestCallsCanBeKilledWhileAllServersAreDown(t *testing.T) {
	killCallsWithout(t, "mds", "oss0", "oss1")
}

// A call that has passed the MDT waits at another place.
func TestCallsCanBeKilledWhileTheOSTsAreDown(t *testing.T) { killCallsWithout(t, "oss0", "oss1") }

// killCallsWithout stops servers, and kills a process in each kind of call.
func killCallsWithout(t *testing.T, servers ...string) {
	c := newCluster(t, layoutProcesses, clusterOptions{})
	calls := []string{
		"flock 3", "flock -n 3", "flock -u 3", "true", "sync $0", "stat $0.absent", "mkdir $0.new", "mv $0 $0.new", "rm $0",
		"truncate -s 9 $0", "chmod 600 $0", "dd if=/dev/zero bs=1M count=1 conv=fsync >&3", "cat <&3",
		"cat $0", "touch $0.new", "ln $0 $0.new", "ln -s f $0.new", "ls -l ${0%/f}", "df $0", "setfacl -m u:7:r $0", "cp $0 $0.new",
		"dd if=/dev/zero of=$0 bs=1M count=1", "dd if=/dev/zero of=$0 bs=1M count=1 oflag=direct conv=notrunc", "seq 50000 >>$0",
		"fallocate -l 3M $0", "fallocate -p -o 200K -l 8K $0", "perl -MPOSIX -e '_exit 0'",
	}
	var callers []*exec.Cmd
	var starts []io.Closer
	for i, call := range calls {
		dir := fmt.Sprint(c.mnt, "/", i) // The kernel's lock of a shared directory would keep calls from reaching the client.
		must(t, os.Mkdir(dir, 0o755))
		cmd := exec.Command("sh", "-c", "seq 50000 >$0; exec 3<>$0; flock -s 3; echo ready; read go; exec "+call, dir+"/f")
		start, err := cmd.StdinPipe()
		must(t, err)
		ready, err := cmd.StdoutPipe()
		must(t, err)
		must(t, cmd.Start())
		defer cmd.Process.Kill()
		_, err = bufio.NewReader(ready).ReadString('\n')
		must(t, err)
		callers, starts = append(callers, cmd), append(starts, start)
	}
	for _, name := range servers {
		c.node(t, name).terminate(t)
	}
	for _, start := range starts {
		must(t, start.Close())
	}
	time.Sleep(time.Second) // A call that has not begun by then is killed all the same.
	for _, cmd := range callers {
		must(t, cmd.Process.Kill())
	}
	for i, cmd := range callers {
		within(t, 30*time.Second, "killing "+calls[i], func() error {
			_ = cmd.Wait() // Its error is the signal.
			return nil
		})
	}
	must(t, c.startServers(servers...))
	shell(t, c.mnt, "for f in */f; do flock -w 60 $f true; done")
}

// Perl's handlers lack SA_RESTART, with which Go's would hide an EINTR.
func TestHandledSignalsFailNoFreeLock(t *testing.T) {
	c := newCluster(t, layoutProcesses, clusterOptions{})
	run(t, c.mnt, "perl", "-e", `
		use Fcntl ":flock";
		use Time::HiRes "ualarm";
		open(my $file, ">", "locked") or die "open: $!";
		$SIG{ALRM} = sub {};
		ualarm(200, 200);
		for (1 .. 1500) {
			flock($file, LOCK_EX) or die "lock: $!";
			flock($file, LOCK_UN) or die "unlock: $!";
		}
		ualarm(0);`)
}
