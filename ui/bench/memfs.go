package bench

import (
	"context"
	"fmt"
	"os"
	"os/signal"
	"sync"
	"syscall"
	"time"

	"github.com/hanwen/go-fuse/v2/fs"
	"github.com/hanwen/go-fuse/v2/fuse"
	"github.com/spf13/cobra"
)

// startInMemory mounts a file system that keeps everything in the memory of its process. Its rates are what FUSE and go-fuse's node API allow.
func startInMemory(ctx context.Context, base string) (*system, error) {
	binary, err := os.Executable()
	if err != nil {
		return nil, fmt.Errorf("bench: %w", err)
	}
	s, err := newSystem(inMemory, base, 1)
	if err != nil {
		return nil, err
	}
	if err := s.start("memfs", nil, binary, "bench", "memfs", s.mnts[0]); err != nil {
		return s, err
	}
	return s, s.awaitMount(ctx, s.mnts[0])
}

// newMemFS is the command that serves the in-memory file system until SIGTERM.
func newMemFS() *cobra.Command {
	return &cobra.Command{
		Use:    "memfs DIR",
		Short:  "The in-memory file system of bench peers",
		Hidden: true,
		Args:   cobra.ExactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			ctx, stop := signal.NotifyContext(cmd.Context(), syscall.SIGINT, syscall.SIGTERM)
			defer stop()
			// As on a strake mount, the kernel checks permissions and caches names and attributes.
			server, err := fs.Mount(args[0], &memNode{mode: 0o755}, &fs.Options{EntryTimeout: new(time.Hour), AttrTimeout: new(time.Hour),
				MountOptions: fuse.MountOptions{Name: "memfs", DirectMountStrict: true, DisableXAttrs: true, Options: []string{"default_permissions"}}})
			if err != nil {
				return fmt.Errorf("bench: mount %s: %w", args[0], err)
			}
			<-ctx.Done()
			return server.Unmount()
		},
	}
}

// memNode is a file or directory with what the rows of empty and small files need: no owner and no times. go-fuse's tree of inodes is the name
// space, and serves lookups and listings.
type memNode struct {
	fs.Inode
	mode uint32

	mu   sync.Mutex
	data []byte // guarded by mu
}

func (n *memNode) newChild(ctx context.Context, kind, mode uint32, out *fuse.EntryOut) *fs.Inode {
	out.Mode = mode
	out.Nlink = 1
	return n.NewPersistentInode(ctx, &memNode{mode: mode}, fs.StableAttr{Mode: kind})
}

// Mkdir implements fs.NodeMkdirer.
func (n *memNode) Mkdir(ctx context.Context, _ string, mode uint32, out *fuse.EntryOut) (*fs.Inode, syscall.Errno) {
	return n.newChild(ctx, fuse.S_IFDIR, mode, out), fs.OK
}

// Create implements fs.NodeCreater.
func (n *memNode) Create(ctx context.Context, _ string, _, mode uint32, out *fuse.EntryOut) (*fs.Inode, fs.FileHandle, uint32, syscall.Errno) {
	return n.newChild(ctx, fuse.S_IFREG, mode, out), nil, fuse.FOPEN_KEEP_CACHE, fs.OK
}

// Open implements fs.NodeOpener.
func (n *memNode) Open(context.Context, uint32) (fs.FileHandle, uint32, syscall.Errno) {
	return nil, fuse.FOPEN_KEEP_CACHE, fs.OK
}

// Flush implements fs.NodeFlusher. After ENOSYS the kernel sends no further one.
func (n *memNode) Flush(context.Context, fs.FileHandle) syscall.Errno { return syscall.ENOSYS }

// Unlink implements fs.NodeUnlinker.
func (n *memNode) Unlink(_ context.Context, name string) syscall.Errno {
	child := n.GetChild(name)
	if child == nil {
		return syscall.ENOENT
	}
	if child.IsDir() && len(child.Children()) > 0 {
		return syscall.ENOTEMPTY
	}
	child.ForgetPersistent()
	return fs.OK
}

// Rmdir implements fs.NodeRmdirer. The kernel has checked the type.
func (n *memNode) Rmdir(ctx context.Context, name string) syscall.Errno { return n.Unlink(ctx, name) }

// Getattr implements fs.NodeGetattrer.
func (n *memNode) Getattr(_ context.Context, _ fs.FileHandle, out *fuse.AttrOut) syscall.Errno {
	n.mu.Lock()
	defer n.mu.Unlock()
	out.Mode = n.mode
	out.Nlink = 1
	out.Size = uint64(len(n.data))
	return fs.OK
}

// Read implements fs.NodeReader.
func (n *memNode) Read(_ context.Context, _ fs.FileHandle, dest []byte, offset int64) (fuse.ReadResult, syscall.Errno) {
	n.mu.Lock()
	defer n.mu.Unlock()
	return fuse.ReadResultData(dest[:copy(dest, n.data[min(int(offset), len(n.data)):])]), fs.OK
}

// Write implements fs.NodeWriter.
func (n *memNode) Write(_ context.Context, _ fs.FileHandle, data []byte, offset int64) (uint32, syscall.Errno) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.data = append(n.data, make([]byte, max(int(offset)+len(data)-len(n.data), 0))...)
	return uint32(copy(n.data[offset:], data)), fs.OK
}
