package treecopy

import (
	"errors"
	"os"
	"path/filepath"
	"strings"

	"golang.org/x/sys/unix"

	"github.com/strakefs/strake/fs/fid"
	"github.com/strakefs/strake/fs/virtual"
)

// ends are the two top directories of a run.
type ends struct {
	source, destination *handle
	// created says that the destination did not exist.
	created bool
	// file is the source if that is no directory, and then source is nil. fileName is the name of its copy.
	file     *handle
	fileName string
}

// openEnds opens the ends, and makes the destination if there is no reason to refuse them.
func openEnds(o Options) (*ends, error) {
	source, err := openPath(o.Source, forAttributes)
	if err != nil {
		return nil, err
	}
	e := new(ends)
	if source.isDirectory() {
		e.source = source
		err = e.openTreeDestination(o)
	} else {
		e.file = source
		err = e.openFileDestination(o)
	}
	if err != nil {
		e.close()
		return nil, err
	}
	return e, nil
}

func (e *ends) close() {
	e.source.close()
	e.file.close()
	e.destination.close()
}

// openParent opens the directory that has or gets the last name of a path.
func openParent(path string) (parent *handle, name string, err error) {
	dir, name := filepath.Split(strings.TrimRight(path, "/"))
	if dir == "" {
		dir = "."
	}
	parent, err = openPath(dir, forAttributes|unix.O_DIRECTORY)
	return parent, name, err
}

func (e *ends) openFileDestination(o Options) (err error) {
	if o.Delete {
		return e.file.refusal("refused", "--delete needs a directory as the source")
	}
	e.fileName = filepath.Base(o.Source)
	e.destination, err = openPath(o.Destination, forAttributes|unix.O_DIRECTORY)
	isNoDirectory := errors.Is(err, unix.ENOENT) || errors.Is(err, unix.ENOTDIR)
	if isNoDirectory && !strings.HasSuffix(o.Destination, "/") {
		e.destination, e.fileName, err = openParent(o.Destination)
	}
	if err != nil {
		return err
	}
	old, err := e.destination.lookUp(e.fileName)
	if old == nil {
		return err
	}
	defer old.close()
	switch {
	case sameInode(old, e.file):
		return old.refusal("refused", "it is the source itself")
	case old.kind() != e.file.kind(): // Such as /dev/null, which a rename would replace.
		return old.refusal("refused", "it is another kind of file than the source: remove it, or choose another name")
	}
	return nil
}

func (e *ends) openTreeDestination(o Options) error {
	sourceIsEmpty, err := e.source.isEmpty()
	if err != nil {
		return err
	}
	e.destination, err = openPath(o.Destination, forAttributes|unix.O_DIRECTORY)
	if errors.Is(err, unix.ENOENT) {
		return e.makeDestination(o)
	}
	if err != nil {
		return err
	}
	if isWithin(e.destination, e.source) {
		return errInsideSource(o.Destination)
	}
	slot := e.source.slot()
	isInSnapshot := slot != fid.SlotLive && slot != fid.SlotList
	if isWithin(e.source, e.destination) && !isInSnapshot { // A rollback is safe: no listing of the destination leads into a snapshot.
		return e.destination.refusal("refused", "it contains the source, which the copy could overwrite: choose another destination")
	}
	if o.Delete && sourceIsEmpty {
		if isEmpty, err := e.destination.isEmpty(); err != nil || isEmpty {
			return err
		}
		return e.source.refusal("refused", "it is empty, so --delete would remove all of the destination: mount the source, or use rm")
	}
	return nil
}

func (e *ends) makeDestination(o Options) error {
	parent, name, err := openParent(o.Destination)
	if err != nil {
		return err
	}
	defer parent.close()
	if isWithin(parent, e.source) {
		return errInsideSource(o.Destination)
	}
	e.created = true
	if o.DryRun {
		e.destination = &handle{fd: noDescriptor, path: o.Destination}
		return nil
	}
	e.destination, e.created, err = parent.mkdir(name, ownerAccess)
	return err
}

func errInsideSource(path string) error {
	return &os.PathError{Op: "refused", Path: path, Err: errors.New("it is the source or lies inside it: choose a destination outside")}
}

// slot says which snapshot of strake an inode is in. It is fid.SlotLive on other file systems.
func (h *handle) slot() fid.Slot {
	text, _ := h.xattr(virtual.FID)
	f, err := fid.Parse(text)
	if err != nil {
		return fid.SlotLive
	}
	return f.Slot()
}
