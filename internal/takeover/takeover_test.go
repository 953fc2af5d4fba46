package takeover_test

import (
	"flag"
	"fmt"
	"os"
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/strakefs/strake/internal/takeover"
)

// fields lists the path and the kind of every value below a type, as gob matches them.
func fields(t *testing.T, path string, of reflect.Type) (list []string) {
	switch of.Kind() {
	case reflect.Pointer, reflect.Slice, reflect.Array, reflect.Map:
		return fields(t, path, of.Elem())
	case reflect.Struct:
		for field := range of.Fields() {
			if !field.IsExported() {
				t.Errorf("%s.%s is not exported, and would be lost", path, field.Name)
			}
			list = append(list, fields(t, path+"."+field.Name, field.Type)...)
		}
		return list
	}
	return []string{path + " " + of.Kind().String()}
}

// TestFieldsOfAVersionStay fails when a field is renamed or removed, also in another package: a successor would silently take it for zero.
func TestFieldsOfAVersionStay(t *testing.T) {
	now := slices.Concat(fields(t, "State", reflect.TypeFor[takeover.State]()), fields(t, "Identity", reflect.TypeFor[takeover.Identity]()))
	path := fmt.Sprintf("testdata/version%d.txt", takeover.Version)
	if *update {
		if err := os.WriteFile(path, []byte(strings.Join(now, "\n")+"\n"), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	pinned, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	for line := range strings.Lines(string(pinned)) {
		if line = strings.TrimSpace(line); !slices.Contains(now, line) {
			t.Errorf("%s is gone: bring it back, or raise Version and run with -update", line)
		}
	}
}

var update = flag.Bool("update", false, "write the list of fields of this version")
