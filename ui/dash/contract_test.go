package dash

import (
	"encoding/json"
	"flag"
	"fmt"
	"maps"
	"os"
	"path"
	"slices"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/strakefs/strake/fs/stats"
)

var writeTypes = flag.Bool("write-types", false, "write the page's types.ts anew")

// TestTypesOfThePage holds that types.ts is what the OpenAPI document says. The page's type check does the rest.
func TestTypesOfThePage(t *testing.T) {
	const file = "../../assets/src/lib/types.ts"
	s := new(fabric).join(t, Self{Name: "n1"}, stats.NewRegistry(), nil)
	var doc struct {
		Components struct{ Schemas map[string]*jsonSchema }
	}
	ask(t, s, "GET", "/api/v1/openapi.json", "", &doc)
	want := typeScriptOf(doc.Components.Schemas)
	if *writeTypes {
		if err := os.WriteFile(file, []byte(want), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	have, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	if diff := cmp.Diff(string(have), want); diff != "" {
		t.Errorf("types.ts is out of date: run make types\n%s", diff)
	}
}

// jsonSchema is as much of JSON Schema as the document uses.
type jsonSchema struct {
	Format                      string
	Ref                         string          `json:"$ref"`
	Type                        json.RawMessage // a name or a list of names
	Enum, Required              []string
	Properties                  map[string]*jsonSchema
	Items, AdditionalProperties *jsonSchema
	MinItems                    int
}

// pageNames has the types whose name on the page is not their schema's with a capital.
var pageNames = map[string]string{
	"Node": "JoinedNode", "Status": "RebuildStatus", "clientCard": "Client", "event": "FsEvent",
	"plan": "Preview", "resource": "LockResource", "table": "HashTable", "tables": "HashTables", "wait": "LockWait",
}

func pageName(schema string) string {
	if name, ok := pageNames[schema]; ok {
		return name
	}
	return strings.ToUpper(schema[:1]) + schema[1:]
}

func typeScriptOf(schemas map[string]*jsonSchema) string {
	var declarations []string
	for name, s := range schemas {
		if s.Properties == nil {
			declarations = append(declarations, fmt.Sprintf("export type %s = %s\n", pageName(name), s.typeScript()))
			continue
		}
		body := strings.Join(s.members(), "\n  ")
		declarations = append(declarations, fmt.Sprintf("export interface %s {\n  %s\n}\n", pageName(name), body))
	}
	slices.Sort(declarations)
	const header = "// Generated from /api/v1/openapi.json by make types. Do not edit. docs/dashboard-api.md explains the fields.\n\n"
	return header + strings.Join(declarations, "\n")
}

func (s *jsonSchema) members() (members []string) {
	for _, name := range slices.Sorted(maps.Keys(s.Properties)) {
		optional := "?"
		if slices.Contains(s.Required, name) {
			optional = ""
		}
		// The document lets every fraction be null, but only those in the columns of a series ever are.
		typ := strings.TrimSuffix(s.Properties[name].typeScript(), " | null")
		members = append(members, name+optional+": "+typ)
	}
	return members
}

func (s *jsonSchema) typeScript() string {
	switch {
	case s.Ref != "":
		return pageName(path.Base(s.Ref))
	case s.Format == "date-time":
		return "string"
	case s.Enum != nil:
		return "'" + strings.Join(s.Enum, "' | '") + "'"
	case s.Properties != nil:
		return "{ " + strings.Join(s.members(), "; ") + " }"
	case s.AdditionalProperties != nil:
		return "Record<string, " + s.AdditionalProperties.typeScript() + ">"
	case s.Items != nil && s.MinItems > 0:
		return "[" + strings.Join(slices.Repeat([]string{s.Items.typeScript()}, s.MinItems), ", ") + "]"
	case s.Items != nil:
		item := s.Items.typeScript()
		if strings.Contains(item, " | ") && !strings.HasSuffix(item, "[]") {
			item = "(" + item + ")"
		}
		return item + "[]"
	case s.Type == nil:
		return "unknown"
	}
	return strings.NewReplacer("integer", "number", ",", " | ", `"`, "", "[", "", "]", "").Replace(string(s.Type))
}
