package ost

import (
	"encoding/binary"
	"slices"

	"github.com/strakefs/strake/server/internal/ofd"
	"github.com/strakefs/strake/server/internal/scrub"
	"github.com/strakefs/strake/server/internal/undo"
	"github.com/strakefs/strake/server/target"
	"github.com/strakefs/strake/store"
)

// The tables of an OST's device, in the order of Specs. Package ofd defines those that are not listed.
const (
	tableClients store.Table = 0
	tableSlots   store.Table = 1
	// tableLimited has the ids with a limit of space: the key is a quota.ID, the value tableVersion.
	tableLimited = ofd.TableLimited
	tableScrub   = ofd.TableUnsummed + 1
	// tableImages is the first table of package undo.
	tableImages = tableScrub + 1
)

// tableVersion is the first byte of the values that this package stores.
const tableVersion = 1

// Specs are the tables that an OST's device is opened with, these and no others.
func Specs() []store.Spec {
	return slices.Concat(target.Specs(), ofd.Specs(), []store.Spec{scrub.Spec()}, undo.Specs())
}

// number reads 8 big-endian bytes.
func number(b []byte, at int) uint64 { return binary.BigEndian.Uint64(b[at:]) }
