package suite

import (
	"fmt"
	"strings"
	"testing"

	"golang.org/x/sys/unix"
)

func TestProgramOf32BitsListsADirectory(t *testing.T) {
	t.Parallel()
	helper := t.TempDir() + "/list32"
	if out, err := output("", "sh", "-c", "gcc -m32 -static -o $0 testdata/list32.c && $0", helper); err != nil {
		t.Skipf("needs gcc-multilib and a kernel that runs 32-bit programs: %v\n%s", err, out)
	}
	small(t, func(t *testing.T, c *cluster) {
		const files = 1500 // Several of the MDT's pages, with such names.
		dir := c.folder(t)
		for i := range files {
			must(t, unix.Mknod(fmt.Sprint(dir, "/", strings.Repeat("n", 200), i), unix.S_IFREG|0o644, 0))
		}
		if got, want := run(t, "", helper, dir), fmt.Sprintln(files+2); got != want {
			t.Errorf("%q entries, want %q", got, want)
		}
	})
}

func TestUserCopiesAReadOnlyTreeWithAttributes(t *testing.T) {
	t.Parallel()
	need(t, "tar", "rsync", "setpriv")
	small(t, func(t *testing.T, c *cluster) {
		c.real(t)
		dir := c.folder(t)
		c.lfs(t, "setstripe", "-c", "2", dir)
		shell(t, dir, `mkdir src src/d tar roots; echo data > src/f; echo data > src/d/g; echo data > src/d/writable
			chmod 444 src/f; chmod 400 src/d/g; chmod 555 src/d; chown -R 4001:4001 .; tar --xattrs -cf roots.tar src`)
		run(t, dir, "setpriv", "--reuid=4001", "--regid=4001", "--clear-groups", "sh", "-euc", `
			tar --xattrs -cf a.tar src; tar --xattrs -C tar -xf a.tar; tar --xattrs -C roots -xf roots.tar
			rsync -aX src/ rsync; rsync -aX src/ rsync; cp -r --preserve=all,xattr src cp
			for copy in tar/src roots/src rsync cp; do diff -r src $copy; done`)
	})
}
