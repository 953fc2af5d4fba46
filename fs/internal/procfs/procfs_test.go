package procfs

import (
	"os"
	"runtime"
	"testing"

	"golang.org/x/sys/unix"
)

func TestThreadsAreReadFromProc(t *testing.T) {
	proc := Mount()
	defer proc.Close()
	runtime.LockOSThread()
	defer runtime.UnlockOSThread()
	if own := proc.State(uint32(unix.Gettid())); own.Code != 'R' || !proc.ShowsThreads() || proc.State(0).Code != 0 {
		t.Errorf("this thread: %+v", own)
	}
	for text, holds := range map[string]bool{
		"140 0x3 0x0 0x0 0xffd3a2b8 0x2 0x0 0xffd3a298 0xf7f1c549\n":  true,  // _llseek of a 32-bit program
		"19 0x3 0x7ffc10 0x1 0x0 0x0 0x0 0x7ffc2a0e5f08 0x7f51c2f1\n": false, // the same number as its lseek, of a 64-bit one
		"running\n": false,
	} {
		if parseSystemCall([]byte(text)).HoldsInode() != holds {
			t.Errorf("%q holds the inode's lock: %v", text, !holds)
		}
	}
}

func TestMayHaveOpen(t *testing.T) {
	p := Mount()
	defer p.Close()
	file, err := os.Create(t.TempDir() + "/f")
	if err != nil {
		t.Fatal(err)
	}
	var st unix.Stat_t
	if err := unix.Fstat(int(file.Fd()), &st); err != nil {
		t.Fatal(err)
	}
	self := uint32(os.Getpid())
	if !p.MayHaveOpen(self, st.Ino) {
		t.Error("an open file is not found")
	}
	if err := file.Close(); err != nil {
		t.Fatal(err)
	}
	if p.MayHaveOpen(self, st.Ino) {
		t.Error("a closed file is found")
	}
	if !p.MayHaveOpen(0, st.Ino) {
		t.Error("a thread that cannot be seen is taken for one without the file")
	}
}

func TestExclusiveCreateIsRecognised(t *testing.T) {
	call := parseSystemCall([]byte("257 0xffffff9c 0x7ffc10 0xc1 0x1a4 0x0 0x6 0x7ffc2a0e5f08 0x7f51c2f1\n"))
	if call.ThirdArgument != 0xc1 || call.LastArgument != 6 {
		t.Errorf("the call is %+v", call)
	}
	for stack, last := range map[string]bool{
		"[<0>] fuse_lookup+0x66/0x190\n[<0>] fuse_atomic_open+0xcf/0x140\n[<0>] path_openat+0x7b8/0x1260\n": true,
		"[<0>] fuse_lookup+0x66/0x190\n[<0>] __lookup_slow+0x81/0x130\n[<0>] path_openat+0xaa/0x1260\n":     false,
		"[<0>] fuse_atomic_open+0xcf/0x140\n[<0>] fuse_dentry_revalidate+0x13b/0x340\n":                     false,
		"": false,
	} {
		if looksUpLastName([]byte(stack)) != last {
			t.Errorf("%q looks up the last name: %v", stack, !last)
		}
	}
}
