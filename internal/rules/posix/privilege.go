package posix

import "github.com/strakefs/strake/fs/attr"

// RunsWithOtherIDs reports whether executing a file of a mode changes the user or the group. Without the group's permission to execute,
// the set-group-ID bit has no such meaning.
func RunsWithOtherIDs(mode uint32) bool {
	return mode&attr.SetUID != 0 || RunsWithOtherGroup(mode)
}

// RunsWithOtherGroup is RunsWithOtherIDs for the group alone.
func RunsWithOtherGroup(mode uint32) bool {
	const groupMayExecute = 0o010
	return mode&attr.SetGID != 0 && mode&groupMayExecute != 0
}

// IsDevice reports whether a mode is that of a block or character device.
func IsDevice(mode uint32) bool {
	return mode&attr.TypeMask == attr.TypeBlock || mode&attr.TypeMask == attr.TypeChar
}
