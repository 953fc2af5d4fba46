package suite

import (
	"bytes"
	"debug/elf"
	"debug/gosym"
	"encoding/binary"
	"fmt"
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"testing"
	"time"
)

// withClockAhead returns a copy of a binary whose time.Now is ahead. Linux has no wall clock per process, and a build
// with another package time would compile everything anew, so a constant in that function is changed.
func withClockAhead(t *testing.T, bin string, ahead time.Duration) string {
	if runtime.GOARCH != "amd64" {
		t.Skip("only amd64 has the constant in one piece")
	}
	image, err := os.ReadFile(bin)
	must(t, err)
	file, err := elf.NewFile(bytes.NewReader(image))
	must(t, err)
	text := file.Section(".text")
	lines, err := file.Section(".gopclntab").Data()
	must(t, err)
	table, err := gosym.NewTable(nil, gosym.NewLineTable(lines, text.Addr))
	must(t, err)
	now := table.LookupFunc("time.Now")
	code := image[now.Entry-text.Addr+text.Offset:][:now.End-now.Entry]
	epoch := uint32(-time.Date(1885, 1, 1, 0, 0, 0, 0, time.UTC).Unix()) // from which a time.Time counts
	constant := binary.LittleEndian.AppendUint32(nil, epoch)
	if !bytes.Contains(code, constant) {
		t.Fatalf("time.Now of %s does not have the constant %d", runtime.Version(), epoch)
	}
	copy(code, bytes.ReplaceAll(code, constant, binary.LittleEndian.AppendUint32(nil, epoch+uint32(ahead.Seconds()))))
	patched := filepath.Join(t.TempDir(), "strake")
	must(t, os.WriteFile(patched, image, 0o755))
	return patched
}

// TestLeaderWithAWrongClockExpiresNothing follows "A wrong clock" in docs/replicas.md.
func TestLeaderWithAWrongClockExpiresNothing(t *testing.T) {
	g := newThreeHosts(t, clusterOptions{}, "")
	h, backups := g.hosts[1], t.TempDir()
	g.enableTrash(t, h.name)
	tree := g.plantTree(t)
	shell(t, g.mnt, "rm -r tree")
	const user = 4711
	dir := g.open777(t, "over")
	g.lfs(t, "setquota", "-u", fmt.Sprint(user), "-i", "1", g.mnt)
	create := func(names ...string) {
		for _, name := range names {
			_, err := writeAs(t, user, dir+"/"+name, 1, 1)
			must(t, err)
		}
	}
	create("a", "b", "c")
	restart := func(bin string) {
		h.terminate(t)
		g.switchBinary(bin, h.name)
		h.again(t)
		g.awaitUp(h)
		g.whole()
	}
	h.args = append(h.args, "--backup-dir", backups, "--backup-keep", "1")
	restart(g.toolBinary(t))
	must(t, poll(g.limit, func() error {
		if !strings.Contains(string(h.lastRun()), "scheduled backup made") {
			return retry("no backup yet")
		}
		return nil
	}))
	backup := shell(t, backups, "ls")

	restart(withClockAhead(t, g.toolBinary(t), 8*24*time.Hour))
	g.lead(h)
	g.awaitHealth("Replica " + h.name + " has a clock that is 192h0m0s ahead")
	create("within-the-grace-time")
	time.Sleep(3 * time.Second) // The trash is purged each second.
	g.lfs(t, "trash", "restore", g.mnt+"/tree")
	g.wantTree(t, tree)
	if now := shell(t, backups, "ls"); now != backup {
		t.Errorf("the backup %s has given way to %s", backup, now)
	}
	restart(g.toolBinary(t))
	g.awaitHealth("")
}
