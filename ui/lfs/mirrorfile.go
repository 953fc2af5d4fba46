package lfs

import (
	"cmp"
	"errors"
	"maps"
	"slices"

	"github.com/strakefs/strake/fs/layout"
)

// joinMirrors is the reverse of byMirror, for the entries of a YAML document by mirror. It returns one template.
func joinMirrors(entries map[uint16][]spec) (*layout.Layout, error) {
	shared := entries[0]
	delete(entries, 0)
	if len(entries) == 0 {
		return templateOf(shared, 0)
	}
	var groups mirrorGroups
	for _, id := range slices.Sorted(maps.Keys(entries)) {
		own := entries[id]
		for i := 0; len(groups) > 0 && i < len(own); i++ { // Named OSTs are for the first mirror.
			delete(own[i], indexFlag)
			delete(own[i], ostFlag)
		}
		t, err := templateOf(slices.Concat(shared, own), 0)
		if err != nil {
			return nil, err
		}
		g := mirrorGroup{count: 1, template: t, shaped: true}
		if text := cmp.Or(own[0][mirrorFlagsFlag], "0"); text != "0" {
			flags, err := parseFlags(text)
			if err != nil {
				return nil, err
			}
			g.flags = flags.with & layout.FlagsOfUsers
		}
		groups = append(groups, g)
	}
	if len(groups) > layout.MaxMirrors {
		return nil, errors.New("has more mirrors than a file can have")
	}
	return groups.on(groups[0].template)
}
