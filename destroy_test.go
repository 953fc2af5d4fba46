package main

import (
	"maps"
	"slices"
	"strings"
	"testing"
)

// destroyers are the files that may end an object, each with why nobody needs the object then.
func destroyers() map[string]string {
	return map[string]string{
		"server/internal/mdd/keeper.go":       "the file has ended, and Retention.IsNeeded finds no snapshot",
		"server/mdt/components.go":            "a user deletes a component, and Retention.Strip finds no snapshot",
		"server/mdt/layout.go":                "the file has never been written",
		"server/internal/heal/change.go":      "another copy or parity has replaced it, or Retention.Strip finds no snapshot",
		"server/internal/snapshot/sweep.go":   "Retention.IsNeeded finds no snapshot for the keeper",
		"server/removal.go":                   "no holder can read the file without an OST that is given up",
		"server/internal/mdd/fsck/objects.go": "it is empty, or a repair has found that no file has it",
		"server/check/check.go":               "it is empty, and no file has it",
		"server/check/objects.go":             "only its record is left",
		"server/ost/orphans.go":               "it is empty, and the MDT has never given it to a file",
		"server/internal/undo/sweep.go":       "it is an undo file that no snapshot reads",

		"server/mdt/snapshot.go":         "it carries out the decisions above",
		"server/osp/log.go":              "it carries out the decisions above",
		"server/ost/create.go":           "it carries out the decisions above",
		"server/ost/check.go":            "it carries out the decisions above",
		"server/internal/ofd/destroy.go": "it carries out the decisions above",
		"server/internal/ofd/offline.go": "it carries out the decisions above",
	}
}

// TestOnlyKnownPlacesDestroyObjects makes whoever adds such a place say why live files, the trash and the snapshots can do without the object.
func TestOnlyKnownPlacesDestroyObjects(t *testing.T) {
	const calls = `Objects\.Destroy\(|Op: wire\.OpDestroy|Destroyer\.Destroy\(|offline\.Destroy\(|\)\.Destroy\(\w+\.ctx|Objects\(\)\.Remove\(|\.EndKeeper\(`
	found := map[string]bool{}
	for _, use := range matches(t, "server", calls) {
		file, _, _ := strings.Cut(use, ":")
		found[file] = true
		if destroyers()[file] == "" {
			t.Errorf("%s: ask mdd.Retention who needs the object, and add the file to destroyers", use)
		}
	}
	for _, file := range slices.Sorted(maps.Keys(destroyers())) {
		if !found[file] {
			t.Errorf("%s destroys nothing: take it out of destroyers", file)
		}
	}
}
