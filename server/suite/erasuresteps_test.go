package suite

import (
	"bytes"
	"fmt"
	"os"
	"os/exec"
	"syscall"
	"testing"
	"time"

	"github.com/strakefs/strake/fs/layout"
)

func newFaultyCodedCluster(t *testing.T) *codedCluster {
	c := newCodedCluster(t, clusterOptions{servers: 3, env: []string{"STRAKE_FAULT_INJECTION=on"}})
	c.set(t, "mds", "-P", "ldlm.lock_timeout=2")
	return c
}

// conversion is the coding or the thaw of one file, which a command on the first mount asks for.
type conversion struct {
	*codedCluster
	name string
	data []byte
	// thaws says that the command writes. It writes the bytes that the file has, so a writer that dies leaves no doubt about them.
	thaws bool
}

// prepare brings the file into the state before the conversion.
func (v *conversion) prepare() {
	if v.thaws {
		v.await("coding", func() bool { return v.resync(1) == nil })
		v.wantStates(v.name, "c")
		return
	}
	within(v.t, 2*time.Minute, "a write", func() error { return v.overwrite(1, v.name, v.data, v.rng.IntN(len(v.data)-100)) })
	awaitHealed(v.t, v.mnt, v.status, true)
}

func (v *conversion) resync(mount int) error {
	_, err := output("", v.toolBinary(v.t), "lfs", "mirror", "resync", v.at[mount]+v.name)
	return err
}

func (v *conversion) request() error {
	if !v.thaws {
		return v.resync(0)
	}
	f, err := os.OpenFile(v.at[0]+v.name, os.O_WRONLY, 0)
	if err != nil {
		return err
	}
	defer f.Close()
	if _, err := f.WriteAt(v.data[:100], 0); err != nil {
		return err
	}
	return f.Sync()
}

// interrupt holds up a request of the healer at one OSS, after so many others, and kills a node meanwhile. It reports false if the conversion
// has ended without so many requests.
func (v *conversion) interrupt(oss string, skip int, victim string) (reached bool) {
	t := v.t
	v.prepare()
	v.fail(t, oss, "delay_request", "60000", fmt.Sprintf("op:heal+skip:%d+times:1", skip))
	done := make(chan error, 1)
	go func() { done <- v.request() }()
	v.await("the step", func() bool {
		reached = v.failed(t, oss, 0) > 0
		return reached || len(done) > 0
	})
	switch {
	case !reached:
	case victim == "client":
		v.killClient(t, 0)
	default:
		v.node(t, victim).kill(t)
	}
	if !reached || victim != oss {
		v.set(t, oss, "fail_loc=0")
	}
	switch {
	case !reached:
	case victim == "client":
		v.startClient(t, 0)
	default:
		v.node(t, victim).again(t)
	}
	within(t, 2*time.Minute, "the command", func() error {
		if err := <-done; v.thaws && victim != "client" || !reached { // A resync may report the dead server.
			return err
		}
		return nil
	})
	v.want(v.name, v.data)
	return reached
}

// TestEachPartyDiesAtEachStep goes through the requests that a conversion sends to each OSS, and at each kills the MDS, an OSS or the client.
// make test-full takes a sample. The cluster's final check finds any object that has leaked.
func TestEachPartyDiesAtEachStep(t *testing.T) {
	victims := []string{"mds", "client", "oss0", "oss1", "oss2"}
	for what, thaws := range map[string]bool{"coding": false, "thaw": true} {
		t.Run(what, func(t *testing.T) {
			v := &conversion{codedCluster: newFaultyCodedCluster(t), thaws: thaws}
			v.name = v.directory("d", codedTemplate(twoPlusOne)) + "/f"
			v.data = v.write(v.name, 300_000)
			kills := 0
			for _, victim := range victims {
				for _, oss := range victims[2:] {
					for skip := 0; soak() && v.interrupt(oss, skip, victim); skip++ {
						kills++
					}
				}
			}
			for kills < 2 {
				if v.interrupt(victims[2+v.rng.IntN(3)], v.rng.IntN(8), victims[v.rng.IntN(len(victims))]) {
					kills++
				}
			}
			t.Logf("%d kills", kills)
			v.await("coding", func() bool { return v.resync(1) == nil })
			v.lfs(t, "mirror", "verify", v.at[1]+v.name)
			v.whileStopped(v.allOSTs()[:1], func() { v.want(v.name, v.data) })
		})
	}
}

// TestAReaderStandsStillAcrossAThaw has read the parity before the thaw, and gets the other stripe after a write. Their sum would be wrong.
func TestAReaderStandsStillAcrossAThaw(t *testing.T) {
	c := newFaultyCodedCluster(t)
	const stripeBytes = 64 << 10
	name := c.directory("d", codedTemplate(twoPlusOne)) + "/f"
	data := c.write(name, 2*stripeBytes)
	c.code(name)
	shards, reader := c.shards(name), c.client(t, 0)
	slow := c.server(t, int(shards[1].OST)).name
	c.whileStopped([]layout.OSTIndex{shards[0].OST}, func() {
		c.want(name, data)
		c.fail(t, slow, "delay_request", "60000", "op:read+times:1")
		// The reader is a process of its own: with a file of the frozen mount open, this one could start no command.
		var got bytes.Buffer
		dd := exec.Command("dd", "if="+c.at[0]+name, "iflag=direct", "bs=64K", "count=1")
		dd.Stdout = &got
		must(t, dd.Start())
		c.waitFailed(t, slow, 0)
		reader.signal(t, syscall.SIGSTOP)
		within(t, 2*time.Minute, "a write beside the frozen reader", func() error { return c.overwrite(1, name, data, stripeBytes) })
		c.set(t, slow, "fail_loc=0")
		reader.signal(t, syscall.SIGCONT)
		within(t, time.Minute, "the read", func() error {
			if err := dd.Wait(); err != nil { // The MDT has evicted the reader.
				t.Logf("the read gives %v", err)
				return nil
			}
			return differ(got.Bytes(), data[:stripeBytes], 0)
		})
	})
	c.want(name, data)
}

// TestATruncateThatWaitsForAThaw keeps nobody else from the file's attributes.
func TestATruncateThatWaitsForAThaw(t *testing.T) {
	c := newCodedCluster(t, clusterOptions{servers: 3})
	name := c.directory("d", codedTemplate(twoPlusOne)) + "/f"
	data := c.write(name, 1<<20)
	c.code(name)
	done := make(chan error, 1)
	c.whileStopped(c.allOSTs()[:2], func() {
		go func() { done <- os.Truncate(c.at[0]+name, 1000) }()
		c.await("a thaw in the status", func() bool { return len(c.status().Coding.Thaws) == 1 })
		within(t, time.Minute, "a chmod", func() error { return os.Chmod(c.at[1]+name, 0o600) })
	})
	within(t, time.Minute, "the truncate", func() error { return <-done })
	c.want(name, data[:1000])
	if n := c.logged("client evicted"); n > 0 {
		t.Errorf("the servers have logged %d evictions", n)
	}
}
