package dash

import (
	"os"
	"reflect"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/strakefs/strake/internal/admin"
	"github.com/strakefs/strake/internal/health"
	"github.com/strakefs/strake/internal/redundancy"
)

// TestTypesOfThePage holds the JSON of the views against what the pages are written for: each interface of types.ts has the
// fields of its Go type, and a field that may be missing here is one that may be missing there.
func TestTypesOfThePage(t *testing.T) {
	source, err := os.ReadFile("../../assets/src/lib/types.ts")
	if err != nil {
		t.Fatal(err)
	}
	interfaces := interfacesOf(string(source))
	for name, v := range map[string]any{
		"Origin": health.Origin{}, "Problem": problem{}, "Targets": targetsView{}, "TargetCard": targetCard{}, "Store": storeView{},
		"Machine": machineView{}, "Clients": clientsView{}, "Client": clientCard{}, "Jobs": jobsView{}, "Job": jobView{},
		"JobOperation": jobOperation{}, "Params": paramsView{}, "Param": paramView{}, "ParamChange": paramChange{}, "Changed": changedView{},
		"FsEvent": eventView{}, "Events": eventsView{}, "Files": filesView{}, "FileEntry": fileEntry{}, "Component": componentView{},
		"Stripe": stripeView{}, "Frame": frameView{}, "Profile": profileView{}, "History": historyView{}, "HealthReport": health.Report{},
		"Session": sessionView{}, "QuotaChange": quotaChange{}, "GraceChange": graceChange{}, "Finding": admin.Finding{}, "Health": admin.Health{}, "Busiest": busiest{},
		"Traffic": trafficView{}, "Operation": operationView{}, "Forecast": forecastView{}, "LockWait": waitView{},
		"Group": groupView{}, "Replica": replicaView{}, "Election": electionView{}, "Redundancy": health.Redundancy{}, "Copy": copyView{},
		"RebuildStatus": redundancy.Status{}, "Tolerance": redundancy.Tolerance{}, "Move": redundancy.Move{},
		"Site": siteView{}, "Process": processView{}, "SiteTarget": siteTarget{}, "Backups": Backups{}, "Preview": planView{}, "FirstStep": firstStep{},
		"Trash": trashView{}, "TrashEntry": trashEntry{}, "Writeback": writebackView{},
	} {
		page, ok := interfaces[name]
		if !ok {
			t.Errorf("types.ts has no interface %s", name)
			continue
		}
		here := map[string]bool{}
		fieldsOf(reflect.TypeOf(v), here)
		for field, optional := range here {
			there, ok := page[field]
			if !ok {
				t.Errorf("%s: the server sends %q, types.ts does not know it", name, field)
			} else if optional && !there {
				t.Errorf("%s: %q may be missing, types.ts counts on it", name, field)
			}
		}
		for field := range page {
			if _, ok := here[field]; !ok {
				t.Errorf("%s: types.ts expects %q, the server does not send it", name, field)
			}
		}
	}
}

// fieldsOf collects the JSON names of a type's fields, and whether each may be missing.
func fieldsOf(typ reflect.Type, into map[string]bool) {
	for i := range typ.NumField() {
		f := typ.Field(i)
		if f.Anonymous {
			fieldsOf(f.Type, into)
			continue
		}
		if !f.IsExported() || f.Tag.Get("json") == "-" {
			continue
		}
		parts := strings.Split(f.Tag.Get("json"), ",")
		into[parts[0]] = slices.Contains(parts[1:], "omitempty")
	}
}

var (
	interfaceRE = regexp.MustCompile(`(?s)export interface (\w+)( extends (\w+))? \{\n(.*?)\n\}`)
	fieldRE     = regexp.MustCompile(`(?m)^  (\w+)(\??):`)
)

// interfacesOf reads the interfaces of types.ts: their fields, and whether each may be missing.
func interfacesOf(source string) map[string]map[string]bool {
	all := map[string]map[string]bool{}
	for _, m := range interfaceRE.FindAllStringSubmatch(source, -1) {
		fields := map[string]bool{}
		for field, optional := range all[m[3]] {
			fields[field] = optional
		}
		for _, f := range fieldRE.FindAllStringSubmatch(m[4], -1) {
			fields[f[1]] = f[2] == "?"
		}
		all[m[1]] = fields
	}
	return all
}
