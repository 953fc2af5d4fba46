package fusefs

import "golang.org/x/sys/unix"

// readDevice reads the kernel's next request. into has at least bufferAlign bytes.
//
// It first makes the pages of a small request present. A killed thread still takes a pending request, but gets no page faulted in
// (__get_user_pages in Linux's mm/gup.c). The kernel then fails the request with EIO (fuse_dev_do_read in fs/fuse/dev.c). A request
// that was copied is sent again to the next worker.
func readDevice(fd int, into []byte) (int, error) {
	into[0] = 0
	into[bufferAlign-1] = 0
	return unix.Read(fd, into)
}
