package lfs

import (
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"
)

func TestLayoutFileSpellings(t *testing.T) {
	t.Chdir(t.TempDir())
	for last, want := range map[string]string{
		"pool: [flash]":       "flash []",
		"pool:\r\n- flash\r":  "flash []",
		"ost_list: 3, 1":      "none [3 1]",
		"pool: [flash, disk]": "--yaml f:4: pool takes one value",
		"pool: {flash}":       "--yaml f:4: pool takes a plain value",
		"\tpool: flash":       "--yaml f:4: is indented with a tab",
		"stripe_offset: x":    `--yaml f:4: "x" is not the index`,
		"pool: flash.":        `--yaml f:4: "flash." names no pool`,
		"poll: flash":         `--yaml f:4: "poll" is not known`,
		"pattern: mdt":        `--yaml f:4: "pattern" is given twice`,
		"pool: a: b":          "--yaml f:4: mapping values",
	} {
		if err := os.WriteFile("f", []byte("stripe_count: 2\nstripe_size: 1M\npattern: raid0\n"+last+"\n"), 0o600); err != nil {
			t.Fatal(err)
		}
		l, err := readLayout("f")
		got := fmt.Sprint(err)
		if err == nil {
			got = fmt.Sprintf("%s %d", l.Components[0].Pool, l.Components[0].Wanted)
		}
		if !strings.HasPrefix(got, want) {
			t.Errorf("%q: %s, want %s", last, got, want)
		}
	}
}

func TestListFromWindows(t *testing.T) {
	t.Chdir(t.TempDir())
	if err := os.WriteFile("Icon\r", nil, 0o600); err != nil {
		t.Fatal(err)
	}
	var got []string
	err := (&fileList{path: "-"}).each(nil, strings.NewReader("\ufeffa\r\n\r\nIcon\r\nb\r\n"), func(name string) { got = append(got, name) })
	if err != nil || !slices.Equal(got, []string{"a", "Icon\r", "b"}) {
		t.Errorf("%q, %v", got, err)
	}
}

func TestFindSpellings(t *testing.T) {
	for text, want := range map[string]amount{
		"3": {0, 1536, 512}, "3b": {0, 1536, 512}, "3c": {0, 3, 1}, "0k": {0, 0, 1024}, "+100gb": {1, 100 << 30, 1 << 30}, "-1.5T": {-1, 3 << 39, 1 << 30},
	} {
		if got, err := parseBytes(text, 512); err != nil || got != want {
			t.Errorf("%s: %v, %v; want %v", text, got, err, want)
		}
	}
	for text, want := range map[string][2]int64{
		"0": {0, 86400}, "8h20m": {500, 60}, "1y1w": {53, 7 * 86400}, "1000y": {1000, 365 * 86400}, "1.5d": {36, 3600}, "90 min": {90, 60},
	} {
		if got, err := parseAge(text); err != nil || [2]int64{got.n, got.unit} != want {
			t.Errorf("%s: %v, %v; want %v", text, got, err, want)
		}
	}
}
