package mdc

import (
	"syscall"

	"github.com/strakefs/strake/internal/rules/posix"
)

// wireOpenFlags converts flags of open(2) to those of a request, which are amd64's.
func wireOpenFlags(flags uint32) uint32 { return convertOpenFlags(flags, syscall.O_DIRECTORY) }

// convertOpenFlags is wireOpenFlags for a host whose O_DIRECTORY is directory. That flag, O_DIRECT, O_LARGEFILE and O_NOFOLLOW share four bits,
// in an order that depends on the architecture. The MDT needs only the first.
func convertOpenFlags(flags, directory uint32) uint32 {
	const differing = 0o740000
	converted := flags &^ differing
	if flags&directory != 0 {
		converted |= posix.ODirectory
	}
	return converted
}
