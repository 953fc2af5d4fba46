package suite

import (
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"golang.org/x/sync/errgroup"
	"golang.org/x/sys/unix"
)

// The first mount's write-back is held up at an OST, and its deferred changes at the MDT. The second mount waits for both, and for a file lock.
func TestHealthSaysWhoWaitsForWhom(t *testing.T) {
	c := newCluster(t, layoutProcesses, clusterOptions{clients: 2, mount: "writeback", env: []string{"STRAKE_FAULT_INJECTION=on"}})
	m := &mounts{cluster: c, at: c.dirs()}
	m.set(t, "mds", "ldlm.lock_timeout=300")
	m.set(t, "oss0", "ldlm.lock_timeout=300")
	m.lfs(t, "setstripe", "-c", "1", "-i", "0", m.at[0]+"/data")
	shell(t, m.at[0], "echo first >data; touch flocked; sync data flocked")
	open := func(path string, flags int) *os.File {
		f, err := os.OpenFile(path, flags, 0)
		must(t, err)
		t.Cleanup(func() { f.Close() })
		return f
	}
	writer, reader := open(m.at[0]+"/data", os.O_WRONLY), open(m.at[1]+"/data", os.O_RDONLY)
	holder, waiter := open(m.at[0]+"/flocked", os.O_RDONLY), open(m.at[1]+"/flocked", os.O_RDONLY)
	must(t, unix.Flock(int(holder.Fd()), unix.LOCK_EX))

	var calls errgroup.Group
	release := func() {
		m.set(t, "oss0", "fail_loc=0")
		m.set(t, "mds", "fail_loc=0")
		must(t, unix.Flock(int(holder.Fd()), unix.LOCK_UN))
		must(t, calls.Wait())
	}
	defer release()
	calls.Go(func() error { return unix.Flock(int(waiter.Fd()), unix.LOCK_EX) })
	m.fail(t, "oss0", "delay_request", "3600000", "op:write")
	_, err := writer.WriteString("again")
	must(t, err)
	calls.Go(func() error {
		_, err := reader.Read(make([]byte, 5))
		return err
	})
	must(t, os.Mkdir(m.at[0]+"/held", 0o755))
	m.fail(t, "mds", "delay_request", "3600000", "op:batch")
	must(t, os.Mkdir(m.at[0]+"/held/deferred", 0o755))
	calls.Go(func() error { return unix.Stat(m.at[1]+"/held/deferred", new(unix.Stat_t)) })

	first, second := `\S+:`+regexp.QuoteMeta(m.at[0]), `\S+:`+regexp.QuoteMeta(m.at[1])
	want := []string{
		`^of ` + first + ` has waited \d+ (s|min) for a reply from \S+-OST0000 \(write\)$`,
		`^of ` + first + ` has waited \d+ (s|min) for a reply from \S+-MDT0000 \(batch\)$`,
		`^of ` + second + ` has waited \d+ (s|min) for a lock on /?data, held by ` + first + `$`,
		`^of ` + second + ` has waited \d+ (s|min) for a lock on /?held, held by ` + first + `$`,
	}
	awaitStalls := func(want []string) {
		t.Helper()
		must(t, poll(2*time.Minute, func() error {
			time.Sleep(time.Second)
			found, ok := readHealth(m.toolBinary(t), m.node(t, "mds").sock(t))
			found = slices.DeleteFunc(found, func(f roomFinding) bool { return !f.warns() || f.Subject != "A request" })
			missing := slices.DeleteFunc(slices.Clone(want), func(pattern string) bool {
				return slices.ContainsFunc(found, func(f roomFinding) bool { return regexp.MustCompile(pattern).MatchString(f.Title) })
			})
			if !ok || len(missing) > 0 || len(found) != len(want) {
				return retry("health has %+v, and lacks\n%s", found, strings.Join(missing, "\n"))
			}
			return nil
		}))
	}
	awaitStalls(want)
	release()
	awaitStalls(nil)
}
