package dash

import (
	"cmp"
	"encoding/json"
	"reflect"
	"slices"
	"strings"
	"time"

	"github.com/labstack/echo/v4"

	"github.com/strakefs/strake/internal/admin"
)

// getOpenAPI describes the routes, from the table that serves them and the types that they answer with.
func (s *Server) getOpenAPI(c echo.Context) error {
	schemas := schemas{}
	paths := map[string]map[string]any{}
	for _, r := range s.api() {
		if r.path == "/openapi.json" {
			continue
		}
		path := "/api/v1" + r.path
		if paths[path] == nil {
			paths[path] = map[string]any{}
		}
		paths[path][strings.ToLower(r.method)] = operationOf(&r, schemas)
	}
	schemas.of(reflect.TypeFor[past]()) // The events of the live feed.
	schemas.of(reflect.TypeFor[tick]())
	return fresh(c, map[string]any{
		"openapi": "3.1.0",
		"info":    map[string]any{"title": "strake", "version": "1", "description": "What the dashboard shows and does; docs/dashboard-api.md has it in words."},
		"paths":   paths,
		"components": map[string]any{"schemas": schemas, "securitySchemes": map[string]any{
			"token":  map[string]any{"type": "http", "scheme": "bearer"},
			"cookie": map[string]any{"type": "apiKey", "in": "cookie", "name": s.gate.cookie},
		}},
	})
}

func operationOf(r *route, all schemas) map[string]any {
	op := map[string]any{"summary": r.does, "operationId": operationID(r)}
	answer := map[string]any{"description": "done"}
	code := "204"
	if r.answer != nil {
		code = "200"
		answer["content"] = content("application/json", all.of(reflect.TypeOf(r.answer)))
	}
	responses := map[string]any{code: answer,
		"default": map[string]any{"description": "why not", "content": content(problemType, all.of(reflect.TypeFor[problem]()))}}
	if op["responses"] = responses; r.body != nil && strings.HasPrefix(r.path, "/quota") {
		answer["description"], responses["204"] = "the preview", map[string]any{"description": "done"}
	}
	if r.body != nil {
		op["requestBody"] = map[string]any{"required": true, "content": content("application/json", all.of(reflect.TypeOf(r.body)))}
	}
	params := []any{}
	for _, name := range r.takes {
		params = append(params, map[string]any{"name": name, "in": "query", "schema": map[string]any{"type": "string"}})
	}
	if r.who >= forViewers {
		params = append(params, map[string]any{"name": csrfHeader, "in": "header", "schema": map[string]any{"type": "string"}, "description": "needed with the cookie"})
	}
	if len(params) > 0 {
		op["parameters"] = params
	}
	if r.who >= forViewers {
		op["security"] = []any{map[string]any{"token": []any{}}, map[string]any{"cookie": []any{}}}
	}
	return op
}

// operationID is the method with the path's words: getLocksResource.
func operationID(r *route) string {
	id := strings.ToLower(r.method)
	for _, word := range strings.Split(strings.Trim(r.path, "/"), "/") {
		id += strings.ToUpper(word[:1]) + word[1:]
	}
	return id
}

func content(kind string, schema any) map[string]any {
	return map[string]any{kind: map[string]any{"schema": schema}}
}

// schemaNames has the names that differ from those of their Go types. Programs that are generated from the description use them.
var schemaNames = map[string]string{
	"account.Listed":         "account",
	"alert.Listed":           "alertDestination",
	"alert.Destination":      "alertChange",
	"maintenance.Host":       "maintenanceHost",
	"maintenance.Window":     "maintenanceWindow",
	"admin.Affected":         "affected",
	"admin.Finding":          "finding",
	"admin.Health":           "health",
	"health.CommitOnShare":   "cos",
	"health.Import":          "import",
	"health.Inodes":          "inodes",
	"health.Origin":          "origin",
	"health.Copies":          "copies",
	"health.Asker":           "asker",
	"health.Party":           "party",
	"health.QuotaOwner":      "quotaID",
	"health.QuotaShare":      "quotaShare",
	"health.QuotaUse":        "quotaUse",
	"health.RecoveryClients": "recoveryClients",
	"health.Redundancy":      "redundancy",
	"health.Report":          "healthReport",
	"health.Resource":        "resource",
	"health.Space":           "space",
	"health.Target":          "target",
	"health.TargetRecovery":  "recoveryTarget",
}

// schemas are those of the named types, by name.
type schemas map[string]any

// of is the schema of a type; that of a struct is entered once and referred to.
func (all schemas) of(t reflect.Type) map[string]any {
	switch t { // The JSON of these is not that of their kind.
	case reflect.TypeFor[amount]():
		return map[string]any{"type": []string{"integer", "string"}}
	case reflect.TypeFor[json.RawMessage]():
		return map[string]any{}
	case reflect.TypeFor[time.Time]():
		// It is always a string. Release 0.2.0 has described it as an object, and a description may only grow.
		schema := all.object(t)
		schema["type"] = []string{"string", "object"}
		schema["format"] = "date-time"
		return schema
	case reflect.TypeFor[point]():
		return all.object(reflect.TypeFor[pointJSON]())
	case reflect.TypeFor[admin.Severity]():
		all["tone"] = map[string]any{"type": "string", "enum": admin.Severities()}
		return map[string]any{"$ref": "#/components/schemas/tone"}
	}
	switch t.Kind() {
	case reflect.Pointer:
		return all.of(t.Elem())
	case reflect.Struct:
		name := cmp.Or(schemaNames[t.String()], strings.TrimSuffix(t.Name(), "View"))
		if name == "" {
			return all.object(t)
		}
		if all[name] == nil {
			all[name] = map[string]any{} // a type may hold itself
			all[name] = all.object(t)
		}
		return map[string]any{"$ref": "#/components/schemas/" + name}
	case reflect.Array:
		return map[string]any{"type": "array", "items": all.of(t.Elem()), "minItems": t.Len(), "maxItems": t.Len()}
	case reflect.Slice:
		return map[string]any{"type": "array", "items": all.of(t.Elem())}
	case reflect.Map:
		return map[string]any{"type": "object", "additionalProperties": all.of(t.Elem())}
	case reflect.String:
		return map[string]any{"type": "string"}
	case reflect.Bool:
		return map[string]any{"type": "boolean"}
	case reflect.Float32, reflect.Float64:
		return map[string]any{"type": []string{"number", "null"}}
	case reflect.Interface:
		return map[string]any{}
	}
	return map[string]any{"type": "integer"}
}

// ofField is the schema of a field. Its tag "enum" lists the values of a string, or of the strings of a list.
func (all schemas) ofField(f reflect.StructField) map[string]any {
	values, listed := f.Tag.Lookup("enum")
	if !listed {
		return all.of(f.Type)
	}
	one := map[string]any{"type": "string", "enum": strings.Split(values, ",")}
	if f.Type.Kind() == reflect.Slice {
		return map[string]any{"type": "array", "items": one}
	}
	return one
}

func (all schemas) object(t reflect.Type) map[string]any {
	properties, required := map[string]any{}, []string{}
	var add func(t reflect.Type)
	add = func(t reflect.Type) {
		for i := range t.NumField() {
			f := t.Field(i)
			tag := f.Tag.Get("json")
			if f.Anonymous && tag == "" {
				all.of(f.Type) // Programs can name the shared part then.
				add(f.Type)
				continue
			}
			name, options, _ := strings.Cut(tag, ",")
			if name == "" || name == "-" {
				continue
			}
			properties[name] = all.ofField(f)
			if !strings.Contains(options, "omitempty") {
				required = append(required, name)
			}
		}
	}
	add(t)
	slices.Sort(required)
	return map[string]any{"type": "object", "properties": properties, "required": required}
}
