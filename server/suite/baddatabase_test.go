package suite

import (
	"bytes"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// databaseDamage lists ways to make a database file unusable as a whole.
var databaseDamage = map[string]func(whole []byte) []byte{
	// A database that has grown has room behind its pages, which it does not miss.
	"truncated":     func(whole []byte) []byte { return whole[:min(len(whole)/2, 16<<10)] },
	"short":         func(whole []byte) []byte { return whole[:100] },
	"empty":         func([]byte) []byte { return nil },
	"foreign":       func([]byte) []byte { return bytes.Repeat([]byte("not a database "), 4000) },
	"no meta pages": func(whole []byte) []byte { return append(make([]byte, 8192), whole[8192:]...) },
}

// Without the database of its only MDT, a server refuses to start and changes nothing.
func TestDamagedDatabaseIsRefused(t *testing.T) {
	data, mnt := place(t)
	formatted(t, data, mnt)
	path := filepath.Join(data, "mdt0", "meta.db")
	whole, err := os.ReadFile(path)
	must(t, err)
	for kind, damage := range databaseDamage {
		t.Run(kind, func(t *testing.T) {
			must(t, os.WriteFile(path, damage(whole), 0o600))
			refused(t, attempt{args: alone(data, mnt), same: []string{data}, says: []string{filepath.Dir(path)}})
			if isMounted(mnt) {
				t.Error("the mount is there all the same")
			}
		})
	}
	must(t, os.WriteFile(path, whole, 0o600))
	formatted(t, data, mnt)
}

// An OST with a damaged database is left out and untouched. Once the database is whole, the running mount reads that OST's files.
func TestServerStartsWithoutAnOSTWhoseDatabaseIsDamaged(t *testing.T) {
	c := newCluster(t, layoutAll, clusterOptions{})
	server := c.node(t, "all")
	for _, index := range []string{"0", "1"} {
		c.lfs(t, "setstripe", "-c", "1", "-i", index, filepath.Join(c.mnt, "ost"+index))
	}
	shell(t, c.mnt, "echo text >> ost0; echo text >> ost1")
	for damaged, sound := range map[string]string{"ost0": "ost1", "ost1": "ost0"} {
		dir := filepath.Join(server.data[0], damaged)
		path := filepath.Join(dir, "meta.db")
		for kind, damage := range databaseDamage {
			t.Logf("%s: %s", damaged, kind)
			server.terminate(t)
			whole, err := os.ReadFile(path)
			must(t, err)
			must(t, os.WriteFile(path, damage(whole), 0o600))
			before := hashFolder(t, dir)

			must(t, server.start())
			server.said(t, "strake is up", 1)
			shell(t, c.mnt, "grep -qx text "+sound)
			must(t, poll(startTimeout, func() error {
				if health, _ := c.lctlOf(t, []string{"all"}, "health"); !strings.Contains(health, dir) {
					return retry("health does not name %s: %s", dir, health)
				}
				return nil
			}))
			if after := hashFolder(t, dir); after != before {
				t.Errorf("%s was changed:\n%s", dir, changes(before, after))
			}

			must(t, os.WriteFile(path, whole, 0o600))
			c.mustLctl(t, []string{"all"}, "target_start", dir)
			shell(t, c.mnt, "grep -qx text "+damaged)
		}
	}
}
