package cluster_test

import (
	"sync/atomic"
	"syscall"
	"testing"

	"github.com/strakefs/strake/fs/attr"
	"github.com/strakefs/strake/fs/client"
	"github.com/strakefs/strake/fs/fid"
)

// busyKernel caches nothing, and has a write under way for ever, so that a pause never begins.
type busyKernel struct{ pauses, resumes atomic.Int32 }

func (*busyKernel) DropAttr(fid.FID, bool)                    {}
func (*busyKernel) DropEntries(fid.FID, []client.Entry, bool) {}
func (*busyKernel) DropPages(fid.FID, uint64, uint64)         {}
func (*busyKernel) DropWritten(fid.FID, uint64, uint64)       {}
func (*busyKernel) DropAll()                                  {}
func (*busyKernel) TruncateBlocksRecall(fid.FID) bool         { return false }
func (k *busyKernel) ResumeWrites(fid.FID)                    { k.resumes.Add(1) }

func (k *busyKernel) PauseWrites(fid.FID) bool {
	k.pauses.Add(1)
	return false
}

// TestWriterThatClosesDuringATruncateHearsOfItsEnd: without that notice the pause keeps the kernel's lock of the inode for seconds, and the
// mount's next write to the file waits for it.
func TestWriterThatClosesDuringATruncateHearsOfItsEnd(t *testing.T) {
	c := newCluster(t, clusterOptions{osts: 1})
	writer, truncater := c.mount(false), c.mount(false)
	kernel := new(busyKernel)
	writer.SetKernel(kernel)
	h := writer.createOnOST("log", syscall.O_WRONLY)
	writer.write(h, []byte("line"), 0)
	f := h.FID()

	truncated := make(chan error, 1)
	go func() {
		truncated <- truncater.Setattr(t.Context(), &root, f, &client.Setting{Valid: attr.ValidSize}, new(attr.Attr))
	}()
	until(t, "the notice of the truncate", func() bool { return kernel.pauses.Load() > 0 })
	h.Release()
	if err := writer.SyncFS(t.Context()); err != nil {
		t.Fatal(err)
	}
	if err := <-truncated; err != nil {
		t.Fatal(err)
	}
	until(t, "the notice of the truncate's end", func() bool { return kernel.resumes.Load() > 0 })
}
