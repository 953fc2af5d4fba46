package mgc

import (
	"fmt"
	"testing"

	"github.com/strakefs/strake/fs/status"
	"github.com/strakefs/strake/fs/wire/wirepb"
)

// pageOf is a page whose OSTs have the version as their instance.
func pageOf(version uint64, page *wirepb.ConfigPage, osts ...uint32) *wirepb.Config {
	c := &wirepb.Config{Version: version, Page: page}
	for _, index := range osts {
		c.Targets = append(c.Targets, &wirepb.Target{Kind: KindOST, Index: index, Instance: version})
	}
	return c
}

func describe(c *wirepb.Config) string {
	text := fmt.Sprintf("version %d, revoked %v:", c.Version, c.Revoked)
	for _, t := range c.Targets {
		text += fmt.Sprintf(" %d@%d", t.Index, t.Instance)
	}
	return text
}

func TestAssembly(t *testing.T) {
	type page = wirepb.ConfigPage
	sum := []byte("sum")
	for _, c := range []struct {
		name  string
		pages []*wirepb.Config
		want  string // empty for a refusal
	}{
		{
			name:  "an MGS without pages",
			pages: []*wirepb.Config{pageOf(6, nil, 1)},
			want:  "version 6, revoked []: 1@6",
		},
		{
			name: "changes in two pages have the version of the first",
			pages: []*wirepb.Config{
				pageOf(6, &page{MgsStart: 1, Changes: true, Next: 3, SettingsSum: sum}, 0, 2),
				pageOf(7, &page{MgsStart: 1, Changes: true, Removed: []uint32{4}}, 3, 9),
			},
			want: "version 6, revoked [8]: 0@6 1@5 2@6 3@7 9@7",
		},
		{
			name:  "other settings replace the old ones",
			pages: []*wirepb.Config{pageOf(6, &page{MgsStart: 1, Changes: true, SettingsSum: []byte("other")})},
			want:  "version 6, revoked []: 1@5 2@5 4@5",
		},
		{
			name: "the MGS restarts between two pages",
			pages: []*wirepb.Config{
				pageOf(6, &page{MgsStart: 1, Changes: true, Next: 3, SettingsSum: sum}, 0),
				pageOf(2, &page{MgsStart: 2, SettingsSum: sum}, 4),
			},
			want: "version 2, revoked [8]: 4@2",
		},
		{
			name:  "changes of another start",
			pages: []*wirepb.Config{pageOf(6, &page{MgsStart: 2, Changes: true}, 0)},
		},
		{
			name:  "pages that do not advance",
			pages: []*wirepb.Config{pageOf(6, &page{MgsStart: 1, Next: 3}, 0), pageOf(6, &page{MgsStart: 1, Next: 3}, 0)},
		},
	} {
		t.Run(c.name, func(t *testing.T) {
			base := pageOf(5, &page{MgsStart: 1, SettingsSum: sum}, 1, 2, 4)
			base.Revoked = []uint64{8}
			before := describe(base)
			a := assembly{base: base}
			var whole *wirepb.Config
			var err error
			for _, p := range c.pages {
				if whole != nil || err != nil {
					t.Fatalf("ended early: %v, %v", whole, err)
				}
				whole, err = a.add(p)
			}
			switch {
			case c.want == "" && status.Of(err) != status.Protocol:
				t.Errorf("got %v, %v, want a refusal", whole, err)
			case c.want != "" && (err != nil || describe(whole) != c.want):
				t.Errorf("got %v, %v, want %s", whole, err, c.want)
			}
			if describe(base) != before {
				t.Errorf("the base has become %s", describe(base))
			}
		})
	}
}
