package suite

import (
	"fmt"
	"io"
	"os"
	"os/exec"
	"strings"
	"syscall"
	"testing"
)

// shownLock is a holder or waiter in /api/v1/locks.
type shownLock struct {
	UID *uint32
	Job string
}

// lockUsers lists a node's contended resources as lines such as "flock holder 1001 a".
func (n *node) lockUsers(t *testing.T) string {
	var v struct {
		Resources []struct {
			Type             string
			Holders, Waiters []shownLock
		}
	}
	n.dashboard(t, "GET", "/api/v1/locks", "", &v)
	var lines strings.Builder
	for _, r := range v.Resources {
		for role, locks := range map[string][]shownLock{"holder": r.Holders, "waiter": r.Waiters} {
			for _, l := range locks {
				if l.UID != nil {
					fmt.Fprintln(&lines, r.Type, role, *l.UID, l.Job)
				}
			}
		}
	}
	return lines.String()
}

// TestLocksNameUserAndJob has one user wait for each kind of lock of another. A cached lock is kept by stopping its client.
func TestLocksNameUserAndJob(t *testing.T) {
	m := newMounts(t, 2)
	mds := m.mdsNode(t)
	shell(t, m.at[0], "mkdir -m 777 work; cd work; touch flock; echo 1 >small")
	m.lfs(t, "setstripe", "-c", "1", "-i", "0", m.at[0]+"/work/striped")
	shell(t, m.at[0], "chmod 666 work/*")
	shell(t, m.at[1], "cat work/*")
	for _, client := range []string{"client", "client1"} {
		m.lctlOn(t, client, "set_param", "jobid_var=JOB")
	}
	// start runs a script as the user of a mount, up to its `echo; cat`. Closing input lets it go on.
	start := func(mount int, job, script string) (c *exec.Cmd, input io.Closer) {
		c = exec.Command("sh", "-c", "cd "+m.at[mount]+"/work; "+script)
		c.Env = append(os.Environ(), "JOB="+job)
		c.SysProcAttr = &syscall.SysProcAttr{Credential: &syscall.Credential{Uid: uint32(1001 + mount), Gid: 1001}}
		input, err := c.StdinPipe()
		must(t, err)
		t.Cleanup(func() { input.Close() })
		out, err := c.StdoutPipe()
		must(t, err)
		must(t, c.Start())
		_, err = out.Read(make([]byte, 1))
		must(t, err)
		return c, input
	}
	awaitShown := func(kind, job string) {
		t.Helper()
		holder, waiter := fmt.Sprintln(kind, "holder 1001", job), fmt.Sprintln(kind, "waiter 1002", job)
		must(t, poll(startTimeout, func() error {
			shown := mds.lockUsers(t)
			if strings.Contains(shown, holder) && strings.Contains(shown, waiter) {
				return nil
			}
			return retry("want\n%s%sin\n%s", holder, waiter, shown)
		}))
	}
	// Each case has a job of its own, so that no lock of an earlier one passes for it. Files stay open: a close gives a write lock back.
	for _, c := range []struct{ job, kind, hold, want string }{
		{job: "bytes", kind: "extent", hold: "exec 3<>striped; echo 1 >&3; echo; cat", want: "exec 3<>striped; echo; cat; echo 2 >&3"},
		{job: "data-on-mdt", kind: "ibits", hold: "exec 3<>small; echo 1 >&3; echo; cat", want: "exec 3<>small; echo; cat; echo 2 >&3"},
		{job: "granted-with-reply", kind: "ibits", hold: "mkdir -m 777 d; ls d; echo; cat", want: "echo; cat; mkdir d/e"},
		{job: "application", kind: "flock", hold: "flock flock sh -c 'echo; cat'", want: "echo; cat; flock flock true"},
	} {
		waiter, proceed := start(1, c.job, c.want)
		holder, release := start(0, c.job, c.hold)
		if c.kind == "flock" {
			must(t, proceed.Close())
			awaitShown(c.kind, c.job)
			m.crash(t, "mds")
			shell(t, m.at[0], "touch recovered")
			mds = m.mdsNode(t)
			awaitShown(c.kind, c.job)
		} else {
			func() {
				m.client(t, 0).signal(t, syscall.SIGSTOP)
				defer m.client(t, 0).signal(t, syscall.SIGCONT)
				must(t, proceed.Close())
				awaitShown(c.kind, c.job)
			}()
		}
		must(t, release.Close())
		must(t, holder.Wait())
		must(t, waiter.Wait())
	}
}
