package client

import (
	"testing"

	"github.com/strakefs/strake/fs/virtual"
)

// FuzzSettings: any user can set the virtual attributes to anything.
func FuzzSettings(f *testing.F) {
	for _, s := range []string{"1,2", "3:+1,-0x10", "{}", "64", "1.5"} {
		f.Add([]byte(s))
	}
	f.Fuzz(func(t *testing.T, b []byte) {
		for _, name := range []string{virtual.LayoutAdd, virtual.LayoutDelete, virtual.LayoutFlags} {
			if m, err := parseEdit(name, b); err == nil && len(m.Ids)+len(m.Layout) == 0 {
				t.Errorf("%s is about no component", name)
			}
		}
		if n, err := parseMegabytes(string(b)); err == nil && n < 0 {
			t.Errorf("%d bytes", n)
		}
		_ = decodeStrictly(b, new(virtual.QuotaSetting))
		_ = decodeStrictly(b, new(virtual.ProjectSetting))
	})
}
