package simdisk

import (
	"bytes"
	"math/rand/v2"
	"os"
	"path/filepath"
	"testing"

	"golang.org/x/sys/unix"
)

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func open(t *testing.T, image Image) *Disk {
	parent, err := filepath.EvalSymlinks(t.TempDir())
	must(t, err)
	d, err := Open(filepath.Join(parent, "disk"), image, Options{Bytes: 1 << 20, Volatile: "objects"})
	must(t, err)
	must(t, os.MkdirAll(filepath.Join(d.Dir(), "objects"), 0o700))
	return d
}

func blocksOf(b byte) []byte { return bytes.Repeat([]byte{b}, 4*blockBytes) }

// write fills a file with one byte.
func write(t *testing.T, d *Disk, path string, b byte, flush bool) {
	f, err := os.Create(filepath.Join(d.Dir(), path))
	must(t, err)
	defer f.Close()
	_, err = f.Write(blocksOf(b))
	must(t, err)
	if flush {
		must(t, d.Fdatasync(int(f.Fd())))
	}
}

func read(t *testing.T, d *Disk, path string) []byte {
	data, err := os.ReadFile(filepath.Join(d.Dir(), path))
	must(t, err)
	return data
}

func imageOf(t *testing.T, d *Disk) Image {
	image, err := d.Image()
	must(t, err)
	return image
}

func TestOnlyAPowerCutLosesWhatWasNotFlushed(t *testing.T) {
	d := open(t, Image{})
	write(t, d, "objects/synced", 1, false)
	must(t, d.Syncfs(0))
	write(t, d, "objects/flushed", 1, true)
	write(t, d, "objects/changed", 1, true)
	write(t, d, "objects/changed", 2, false)
	write(t, d, "database", 1, false)

	afterKill := open(t, imageOf(t, d))
	if !bytes.Equal(read(t, afterKill, "objects/changed"), blocksOf(2)) {
		t.Error("a kill has lost bytes")
	}
	var old, torn int
	for seed := range uint64(20) {
		cut := open(t, imageOf(t, afterKill).AfterPowerCut(rand.New(rand.NewPCG(seed, 0))))
		for _, path := range []string{"objects/synced", "objects/flushed", "database"} {
			if !bytes.Equal(read(t, cut, path), blocksOf(1)) {
				t.Errorf("%s has changed", path)
			}
		}
		switch data := read(t, cut, "objects/changed"); {
		case bytes.Equal(data, blocksOf(1)):
			old++
		case !bytes.Equal(data, blocksOf(2)):
			torn++
		}
	}
	if old == 0 || torn == 0 {
		t.Errorf("of 20 power cuts, %d have left the old bytes and %d a mix", old, torn)
	}
}

func TestRoom(t *testing.T) {
	d := open(t, Image{})
	write(t, d, "objects/a", 1, true)
	d.Fill(1 << 19)
	var st unix.Statfs_t
	must(t, d.Statfs("", &st))
	if got, want := int(st.Bavail)*blockBytes, 1<<19-len(blocksOf(1)); got != want {
		t.Errorf("%d bytes are free, want %d", got, want)
	}
}

func TestRotChangesOneByte(t *testing.T) {
	d := open(t, Image{})
	write(t, d, "objects/a", 2, true)
	path, err := d.Rot(rand.New(rand.NewPCG(1, 0)))
	must(t, err)
	if n := bytes.Count(read(t, d, path), []byte{3}); n != 1 {
		t.Errorf("%d bytes have changed", n)
	}
}
