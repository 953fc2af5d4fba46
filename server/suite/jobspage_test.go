package suite

import (
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"syscall"
	"testing"

	"github.com/strakefs/strake/fs/virtual"
)

// jobsPageCommands are the blocks of commands in docs/jobs.md.
func jobsPageCommands(t *testing.T) (blocks []string) {
	page, err := os.ReadFile(filepath.Join(moduleRoot(), "docs/jobs.md"))
	must(t, err)
	for _, block := range regexp.MustCompile(`(?m)(^ {4}.*\n)+`).FindAllString(string(page), -1) {
		blocks = append(blocks, regexp.MustCompile(`(?m)^ {4}`).ReplaceAllString(block, ""))
	}
	return blocks
}

// toolsOf defines lfs and lctl for a shell. lctl reaches only the cluster's processes.
func toolsOf(t *testing.T, c *cluster) string {
	sockets := ""
	for _, n := range c.nodes {
		c.mustLctl(t, []string{n.name}, "list_param", "*") // It waits for the socket.
		sockets += fmt.Sprintf(" --sock /run/strake/*-%d.sock", n.cmd.Process.Pid)
	}
	return fmt.Sprintf("lfs() { %[1]s lfs \"$@\"; }\nlctl() { %[1]s lctl%[2]s \"$@\"; }\n", c.toolBinary(t), sockets)
}

func whyOf(t *testing.T, c *cluster, path string) (caching virtual.Caching) {
	t.Helper()
	must(t, json.Unmarshal([]byte(c.lfs(t, "why", "--json", path)), &caching))
	return caching
}

func TestCommandsOfRunningJobs(t *testing.T) {
	need(t, "python3")
	t.Parallel()
	c := newCluster(t, layoutProcesses, clusterOptions{})
	var output, mountOption string
	for _, block := range jobsPageCommands(t) {
		if _, option, mounts := strings.Cut(block, " --mount /mnt/samples -o "); mounts {
			mountOption = strings.TrimSpace(option)
			continue
		}
		output += shell(t, "", toolsOf(t, c)+strings.ReplaceAll(block, "/mnt/strake", c.mnt))
	}
	for _, want := range []string{"4711", "a new reader gets the page cache", "the names that it lacks"} {
		if !strings.Contains(output, want) {
			t.Errorf("the commands' output lacks %q:\n%s", want, output)
		}
	}
	small := newCluster(t, layoutProcesses, clusterOptions{mount: mountOption})
	shell(t, small.mnt, "touch f")
	if why := small.lfs(t, "why", filepath.Join(small.mnt, "f")); !strings.Contains(why, "up to 16.0 KiB. A page fault in a mapping reads 16.0 KiB.") {
		t.Errorf("with -o %s: %s", mountOption, why)
	}
}

func TestJobsPageFlagsScatteredFaults(t *testing.T) {
	need(t, "python3")
	t.Parallel()
	c := newCluster(t, layoutProcesses, clusterOptions{clients: 2})
	c.mustLctl(t, []string{"client1"}, "set_param", "jobid_var=JOB")
	shell(t, c.mnt, "dd if=/dev/zero of=samples bs=1M count=256 conv=fsync status=none")
	shell(t, c.dirs()[1], `JOB=sampler python3 -c 'import mmap
data = open("samples", "rb")
samples = mmap.mmap(data.fileno(), 0, prot=mmap.PROT_READ)
sum(samples[(i * 37 % 128 << 21) + 300000] for i in range(128))'
JOB=streamer dd if=samples of=/dev/null bs=1M iflag=direct status=none`)
	must(t, poll(startTimeout, func() error {
		var view struct {
			Jobs []struct {
				Job, Flag string
				UsedBytes int64
			}
		}
		c.node(t, "mds").dashboard(t, "GET", "/api/v1/jobs", "", &view)
		flags := map[string]string{}
		for _, j := range view.Jobs {
			if j.UsedBytes > 0 {
				flags[j.Job] = j.Flag
			}
		}
		if len(flags) != 2 || flags["sampler"] != "scattered page faults" || flags["streamer"] != "" {
			return retry("the jobs are %+v", view.Jobs)
		}
		return nil
	}))
}

// TestReaderBesideAnIdleWriterSeesEachChange has a writer step down before each kind of change.
func TestReaderBesideAnIdleWriterSeesEachChange(t *testing.T) {
	t.Parallel()
	c := newCluster(t, layoutProcesses, clusterOptions{clients: 2})
	there, here := filepath.Join(c.dirs()[0], "f"), filepath.Join(c.dirs()[1], "f")
	writer, err := os.OpenFile(there, os.O_RDWR|os.O_CREATE, 0o644)
	must(t, err)
	defer writer.Close()
	reader, err := os.Open(here)
	must(t, err)
	defer reader.Close()
	want := []byte{}
	write := func(off int, text string) error {
		want = append(want, make([]byte, max(0, off+len(text)-len(want)))...)
		copy(want[off:], text)
		_, err := writer.WriteAt([]byte(text), int64(off))
		return err
	}
	resize := func(size int, err error) error {
		want = append(want, make([]byte, max(0, size-len(want)))...)[:size]
		return err
	}
	for _, change := range []struct {
		name string
		do   func() error
	}{
		{"the first bytes", func() error { return write(0, "first") }},
		{"growth in the last page", func() error { return write(5, "second") }},
		{"growth onto the OSTs", func() error { return write(3<<20, "third") }},
		{"an overwrite", func() error { return write(3<<20, "THIRD") }},
		{"a truncate", func() error { return resize(2<<20, writer.Truncate(2<<20)) }},
		{"fallocate", func() error { return resize(4<<20, syscall.Fallocate(int(writer.Fd()), 0, 0, 4<<20)) }},
	} {
		must(t, poll(startTimeout, func() error {
			if why := whyOf(t, c, here); why.WriterCount != 1 || why.Writers[0].Active || !why.Attributes {
				return retry("before %s: %+v", change.name, why)
			}
			return nil
		}))
		got := make([]byte, 5<<20)
		_, _ = reader.ReadAt(got, 0) // It fills the cache, and ends with EOF.
		must(t, change.do())
		info, err := reader.Stat()
		must(t, err)
		if n, _ := reader.ReadAt(got, 0); string(got[:n]) != string(want) || info.Size() != int64(n) {
			t.Fatalf("after %s the reader gets %d bytes and the size %d, want %d", change.name, n, info.Size(), len(want))
		}
	}
}
