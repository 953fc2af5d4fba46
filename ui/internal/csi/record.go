package csi

import (
	"errors"
	"fmt"
	"strings"

	"golang.org/x/sys/unix"

	"github.com/strakefs/strake/fs/attr"
	"github.com/strakefs/strake/fs/layout"
	"github.com/strakefs/strake/fs/virtual"
)

// recordAttribute holds a record as JSON, on the volume's directory. Only a privileged pod can see or change it.
const recordAttribute = attr.XattrVolume

// errStatic says that a volume has no record of its own.
var errStatic = errors.New("the volume is static")

// record describes a dynamic volume.
type record struct {
	Project       uint32     `json:"project"`
	CapacityBytes int64      `json:"capacityBytes"`
	Copies        int        `json:"copies"`
	Parameters    parameters `json:"parameters"`
}

func (r record) limitBytes() uint64 { return uint64(r.CapacityBytes) * uint64(r.Copies) }

// readRecord returns a dynamic volume's record, errStatic for another volume, and NotFound for none.
func readRecord(root handle, id string) (r record, err error) {
	dir, err := openVolume(root, id, unix.O_RDONLY)
	if err != nil {
		return r, err
	}
	defer dir.close()
	if strings.Contains(id, "/") { // It may be a dynamic volume in a snapshot, or one of another driver.
		return r, errStatic
	}
	err = dir.getJSON(recordAttribute, &r)
	if errors.Is(err, unix.ENODATA) {
		return r, errStatic
	}
	if err != nil {
		return r, err
	}
	if r.Project == 0 || r.Copies < 1 || r.Copies > layout.MaxMirrors {
		return r, fmt.Errorf("the attribute %s of %s is damaged: %+v", recordAttribute, dir.path, r)
	}
	var project virtual.ProjectInfo
	if err := dir.getJSON(virtual.Project, &project); err != nil {
		return r, err
	}
	if project.ID != r.Project { // An older MDT lets cp -a copy the record, and the copy must not change the original's limit.
		return r, errStatic
	}
	return r, nil
}

// writeRecord returns when the record, and all else that was set on the directory, is on disk.
func writeRecord(dir handle, r record) error {
	if err := dir.setJSON(recordAttribute, r); err != nil {
		return err
	}
	return dir.sync()
}
