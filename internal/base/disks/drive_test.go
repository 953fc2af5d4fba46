package disks

import (
	"io/fs"
	"os"
	"slices"
	"testing"
	"testing/fstest"
)

func TestDrivesBelowARAID(t *testing.T) {
	file := func(text string) *fstest.MapFile { return &fstest.MapFile{Data: []byte(text)} }
	link := func(to string) *fstest.MapFile { return &fstest.MapFile{Data: []byte(to), Mode: fs.ModeSymlink} }
	sys := t.TempDir()
	err := os.CopyFS(sys, fstest.MapFS{
		"md0/slaves/sda1": link("../../sda/sda1"), "md0/slaves/nvme0n1": link("../../nvme0n1"), "sda/sda1/partition": file("1\n"),
		"sda/device/model": file("Spinner 8   \n"), "sda/device/vpd_pg80": file("\x00\x80\x00\x06  Z123"),
		"nvme0n1/device/model": file("Flash 2\n"), "nvme0n1/device/serial": file("S456 \n"),
	})
	want := []Drive{{"/dev/nvme0n1", "Flash 2", "S456"}, {"/dev/sda", "Spinner 8", "Z123"}}
	if got := drivesAt(sys + "/md0"); err != nil || !slices.Equal(got, want) {
		t.Errorf("%v: %q", err, got)
	}
}
