package ost

import (
	"testing"

	"github.com/strakefs/strake/fs/wire"
	"github.com/strakefs/strake/server/internal/ofd"
	"github.com/strakefs/strake/server/internal/scrub"
	"github.com/strakefs/strake/store"
)

// The OST passes these values from package ofd to the wire and to the ledger without translating them.
func TestOFDSharesItsVocabulary(t *testing.T) {
	if ofd.BlockHole != wire.BlockHole || ofd.BlockData != wire.BlockData || ofd.BlockDamaged != wire.BlockDamaged {
		t.Error("the kinds of blocks differ from the wire's")
	}
	for kind, want := range map[ofd.DamageKind]scrub.Kind{
		ofd.DamageChecksum: scrub.KindChecksum,
		ofd.DamageShort:    scrub.KindShort,
		ofd.DamageMissing:  scrub.KindMissing,
		ofd.DamageRecord:   scrub.KindRecord,
		ofd.DamageOutdated: scrub.KindOutdated,
	} {
		if got := ledgerEntry(ofd.Damage{Kind: kind}).Kind; got != want {
			t.Errorf("damage of kind %s is listed as %s, want %s", kind, got, want)
		}
	}
}

func TestTablesHaveTheirNames(t *testing.T) {
	for table, want := range map[store.Table]string{
		tableClients: "clients", tableSlots: "reply_slots", ofd.TableObjects: "objects", ofd.TableMarks: "hot",
		ofd.TableGroups: "groups", ofd.TableUsage: "usage", ofd.TableMeta: "ost_meta", tableLimited: "limited",
		ofd.TableSums: "sums", ofd.TableUnsummed: "unsummed", tableScrub: "scrub",
	} {
		if got := Specs()[table].Name; got != want {
			t.Errorf("table %d is %s, want %s", table, got, want)
		}
	}
}
