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
	c := newCluster(t, layoutProcesses, clusterOptions{})
	calls := []string{
		"flock 3", "flock -n 3", "flock -u 3", "true", "sync $0", "stat $0.absent", "mkdir $0.new", "mv $0 $0.new", "rm $0",
		"truncate -s 9 $0", "chmod 600 $0", "dd if=/dev/zero bs=1M count=1 conv=fsync >&3", "cat <&3",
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
	servers := []string{"mds", "oss0", "oss1"}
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
