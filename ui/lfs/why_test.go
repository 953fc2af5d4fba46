package lfs

import (
	"strings"
	"testing"

	"github.com/strakefs/strake/fs/virtual"
)

func TestWhyNamesWhoPreventsCaching(t *testing.T) {
	for want, caching := range map[string]virtual.Caching{
		"a new reader gets the page cache": {Attributes: true},
		"It is being written by node7.":    {Writers: []virtual.Writer{{Client: "node7", Active: true}}, WriterCount: 1},
		"but idle, on node8.":              {Attributes: true, Writers: []virtual.Writer{{Client: "node8"}}, WriterCount: 1},
		"have it open for writing: 39.":    {Writers: []virtual.Writer{{Client: "node8"}}, WriterCount: 40},
		"too old to say which":             {WritersUnknown: true},
		"Using the page cache: 1.":         {Handles: 3, Uncached: map[virtual.Bypass]int{virtual.BypassDirect: 2}},
		"2, opened with O_DIRECT":          {Handles: 3, Uncached: map[virtual.Bypass]int{virtual.BypassDirect: 2}},
		"1, of a later release.":           {Handles: 1, Uncached: map[virtual.Bypass]int{"of a later release": 1}},
		"madvise(MADV_RANDOM)":             {Handles: 1, AroundFaults: 90 << 20},
		"names that it lacks (12 so far)":  {Directory: true, Attributes: true, AbsentNames: 12},
		"Another client is changing it":    {Directory: true},
		"This mount has made it":           {Deferred: true},
	} {
		e := explanation{Caching: caching}
		if text := strings.Join(e.sentences(), "\n"); !strings.Contains(text, want) {
			t.Errorf("%+v lacks %q:\n%s", caching, want, text)
		}
	}
}

func TestWhyOnAMountOfAnOlderRelease(t *testing.T) {
	m := newMount(t)
	treeOf(t, m, "f")
	m.want(t, exitFailed, "", "lfs why: MNT/f: this mount's client is too old to tell: upgrade it\n", "why", "MNT/f")
}
