package suite

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
)

// replaceCertificate gives the node "client" the file of "client1", as a mount with another token would.
func (c *cluster) replaceCertificate(t *testing.T) {
	shell(t, c.base+"/certs", "cp *.client1.pem *.client.pem")
}

// wantSameNode holds that the first client is the node that it was at its start.
func (c *cluster) wantSameNode(t *testing.T, when string) {
	t.Helper()
	if name := strings.TrimSpace(c.mustLctl(t, []string{"client"}, "get_param", "-n", "auth.node")); name != "client" {
		t.Fatalf("%s the mount is node %q", when, name)
	}
}

func TestMountKeepsItsNode(t *testing.T) {
	t.Parallel()
	file := filepath.Join(t.TempDir(), "client.yaml")
	must(t, os.WriteFile(file, []byte("mgs-timeout: 40s\n"), 0o600))
	c := newCluster(t, layoutProcesses, clusterOptions{tls: true, clients: 2, extra: map[string]string{"client": "--config " + file}})
	m := &mounts{cluster: c}
	path := c.folder(t) + "/f"
	restartAndCrash := func(with string) {
		t.Helper()
		f := openForTest(t, path, os.O_RDWR|os.O_CREATE|os.O_TRUNC)
		mustRestartClient(t, c.mnt)
		c.wantSameNode(t, "after a restart with "+with)
		_, err := f.WriteString("written")
		must(t, errors.Join(err, f.Close()))
		m.crashWorker(t, c.node(t, "client"))
		c.wantSameNode(t, "after a crash with "+with)
		wantText(t, openForTest(t, path, os.O_RDONLY), "written")
	}

	c.replaceCertificate(t)
	restartAndCrash("another node's certificate")

	token := c.base + "/token"
	must(t, errors.Join(os.RemoveAll(c.base+"/certs"), os.Remove(file), os.Remove(token)))
	must(t, syscall.Mkfifo(token, 0o600))
	restartAndCrash("no files, and a pipe for the token")
}

// A worker of the baseline leaves no credential to its successor.
func TestUpgradeOfAMountRefusesAnotherNode(t *testing.T) {
	old, _ := baselineAt(t, snapshotBaseline)
	current, err := strakeBinary()
	must(t, err)
	c := newCluster(t, layoutProcesses, clusterOptions{tls: true, clients: 2, binary: old})
	f := openForTest(t, c.folder(t)+"/f", os.O_RDWR|os.O_CREATE)
	shell(t, c.base+"/certs", "cp *.client.pem own")
	c.replaceCertificate(t)
	if _, err := restartClient("--binary", current, c.mnt); !strings.Contains(fmt.Sprint(err), "replaced by that of node client1") {
		t.Errorf("restart with another node's certificate: %v", err)
	}
	shell(t, c.base+"/certs", "cp own *.client.pem")
	mustRestartClient(t, "--binary", current, c.mnt)
	c.wantSameNode(t, "after the upgrade")
	_, err = f.WriteString("written")
	must(t, err)
	wantText(t, f, "written")
}

func TestRetiringWaitsForAStoredCertificate(t *testing.T) {
	t.Parallel()
	c := newCluster(t, layoutProcesses, clusterOptions{tls: true})
	client := c.node(t, "client")
	must(t, os.RemoveAll(c.base+"/certs"))
	c.key(t, 0, "still trusted", "rotate")
	must(t, poll(startTimeout, func() error {
		if client.count("certificate renewed") == 0 {
			return retry("the client has not renewed")
		}
		return nil
	}))
	c.key(t, 1, "lack a new certificate: client", "retire")
	must(t, os.Mkdir(c.base+"/certs", 0o700))
	c.key(t, 0, "make a backup", "retire", "--wait")
	shell(t, c.base+"/certs", "test -s *.client.pem")
}
