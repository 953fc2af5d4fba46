package lfs

import (
	"bytes"
	"errors"
	"fmt"
	"path"
	"strings"

	"golang.org/x/sys/unix"

	"github.com/strakefs/strake/fs/attr"
	"github.com/strakefs/strake/fs/fid"
	"github.com/strakefs/strake/fs/layout"
	"github.com/strakefs/strake/fs/virtual"
)

// found is an entry that find looks at. One is used for many entries: what it holds is good until the next.
type found struct {
	virtual.Entry
	// dir is the path of the folder that it is in. Of what the command line names it is the path itself, and top is set.
	dir string
	top bool
	// dev is the device "major:minor" that stat has found.
	dev string
	// from is how much of dir is the path that the search began with.
	from  int
	depth int
	// have says what is known beside the entry itself: layout, xattrs, or all about it now.
	have   needs
	layout layout.Layout
	xattrs []xattr
}

// xattr is an extended attribute.
type xattr struct {
	name  string
	value []byte
}

// appendPath appends the path as it is.
func (e *found) appendPath(b []byte) []byte {
	b = append(b, e.dir...)
	if e.top {
		return b
	}
	if !strings.HasSuffix(e.dir, "/") {
		b = append(b, '/')
	}
	return append(b, e.Name...)
}

func (e *found) path() string { return string(e.appendPath(nil)) }

// below is the path from where the search began, empty for that itself.
func (e *found) below() string { return strings.TrimLeft(e.path()[e.from:], "/") }

// folder is the path of the folder that the entry is in.
func (e *found) folder() string {
	if e.top {
		return path.Dir(e.dir)
	}
	return e.dir
}

// errGone says that an entry is not there any more, or another one in its place.
var errGone = errors.New("is gone")

// vanished reports whether an error says that something was removed meanwhile.
func vanished(err error) bool {
	return errors.Is(err, unix.ENOENT) || errors.Is(err, unix.ESTALE) || errors.Is(err, unix.ENOTDIR) || errors.Is(err, errGone)
}

// learn sees to it that what a test or an action needs is known.
func (e *found) learn(need needs, lazy bool) error {
	need &^= e.have
	if need&(needAttr|needNow|needLayout|needXattr) != 0 && !e.top && e.Nlink == 0 {
		return unix.EIO // The MDT lists a damaged inode without attributes.
	}
	if need&needAttr != 0 && e.top {
		if err := e.learnProject(); err != nil {
			return err
		}
	}
	if need&needNow != 0 && !lazy && !e.SizeValid {
		now := found{}
		if err := now.stat(e.path()); err != nil {
			return err
		}
		if now.FID != e.FID && now.FID != fid.Root { // The root of a mount has a number of its own.
			return errGone
		}
		e.Size, e.Blocks, e.Mtime, e.Ctime = now.Size, now.Blocks, now.Mtime, now.Ctime
	}
	if need&needLayout != 0 {
		if err := e.learnLayout(); err != nil {
			return err
		}
	}
	if need&needXattr != 0 {
		if err := e.learnXattrs(); err != nil {
			return err
		}
	}
	e.have |= need
	return nil
}

// learnProject reads what stat does not tell. Who may not read a file sees no project: as if it had none.
func (e *found) learnProject() error {
	if !e.IsFile() && !e.IsDir() {
		return nil
	}
	p, err := getProject(e.dir)
	if errors.Is(err, unix.EACCES) {
		return nil
	}
	if e.ProjID = p.ID; p.Inherit {
		e.Flags |= attr.FlagProjInh
	}
	return err
}

func (e *found) learnLayout() error {
	b := e.Layout
	if (e.top || e.LayoutLeft) && e.IsFile() {
		var err error
		if b, err = get(e.path(), virtual.Layout); err != nil && !errors.Is(err, errNoValue) {
			return err
		}
	}
	if err := e.layout.Decode(b); err != nil {
		return fmt.Errorf("the mount's answer is damaged: %w", err)
	}
	return nil
}

// learnXattrs reads the extended attributes that the caller may read.
func (e *found) learnXattrs() error {
	e.xattrs = nil
	if e.NoXattr {
		return nil
	}
	name, done, err := shorten(e.path())
	if err != nil {
		return err
	}
	defer done()
	list := make([]byte, attr.XattrListMax)
	n, err := againInt(func() (int, error) { return unix.Llistxattr(name, list) })
	if err != nil {
		return err
	}
	for x := range bytes.SplitSeq(list[:n], []byte{0}) {
		if len(x) == 0 {
			continue
		}
		v, err := lgetxattr(name, string(x))
		if err == nil {
			e.xattrs = append(e.xattrs, xattr{string(x), v})
		} else if vanished(err) {
			return err
		}
	}
	return nil
}

// stat fills in what statx(2) tells of a path, which is not followed.
func (e *found) stat(name string) error {
	short, done, err := shorten(name)
	if err != nil {
		return err
	}
	defer done()
	var x unix.Statx_t
	if err := again(func() error {
		return unix.Statx(unix.AT_FDCWD, short, unix.AT_SYMLINK_NOFOLLOW, unix.STATX_BASIC_STATS|unix.STATX_BTIME, &x)
	}); err != nil {
		return err
	}
	at := func(t unix.StatxTimestamp) attr.Time { return attr.Time{Sec: t.Sec, Nsec: t.Nsec} }
	const known = attr.FlagImmutable | attr.FlagAppend | attr.FlagNoDump // The bits are the same.
	e.Attr = attr.Attr{
		FID: fid.FromIno(x.Ino), Mode: uint32(x.Mode), UID: x.Uid, GID: x.Gid, Nlink: x.Nlink, Flags: attr.Flags(x.Attributes) & known,
		Size: x.Size, Blocks: x.Blocks, Atime: at(x.Atime), Mtime: at(x.Mtime), Ctime: at(x.Ctime), Btime: at(x.Btime), SizeValid: true,
	}
	e.dev = fmt.Sprintf("%d:%d", x.Dev_major, x.Dev_minor)
	return nil
}

// pathMost is the longest path that the kernel takes in one call, without the NUL, and with room for a name.
const pathMost = 4095 - attr.NameMax - 1

// shorten gives a path by which the kernel takes one that is too long for it: from an open folder on the way. Call done when it is not needed any more.
func shorten(name string) (short string, done func(), err error) {
	if len(name) <= pathMost {
		return name, func() {}, nil
	}
	at := unix.AT_FDCWD
	shut := func() {
		if at != unix.AT_FDCWD {
			unix.Close(at) //nolint:errcheck // It was only looked through.
		}
	}
	for len(name) > pathMost {
		cut := strings.LastIndexByte(name[:pathMost], '/')
		if cut <= 0 {
			shut()
			return "", nil, unix.ENAMETOOLONG
		}
		next, err := againInt(func() (int, error) {
			return unix.Openat(at, name[:cut], unix.O_PATH|unix.O_DIRECTORY|unix.O_CLOEXEC, 0)
		})
		shut()
		if err != nil {
			return "", nil, err
		}
		at, name = next, strings.TrimLeft(name[cut:], "/")
	}
	return fmt.Sprintf("/proc/self/fd/%d/%s", at, name), shut, nil
}
