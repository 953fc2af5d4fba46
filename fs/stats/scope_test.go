package stats

import "testing"

func TestRevokedScopeLeavesItsSuccessorAlone(t *testing.T) {
	r := NewRegistry()
	old := r.Scope()
	counter := old.Counter("mdt.a.opens", "Opens.")
	old.Revoke()
	r.Text("mdt.a.state", "State.", func() string { return "new" })

	old.Text("mdt.a.state", "State.", func() string { return "old" })
	old.Counter("mdt.a.closes", "Closes.").Inc()
	old.Rename("mdt.a", "mdt.b")
	old.Unregister("mdt")
	if len(r.entries) != 2 || r.Counter("mdt.a.opens", "Opens.") != counter || r.withPrefix("mdt.a.state")[0].text() != "new" {
		t.Errorf("the tree has changed: %v", r.paths.Keys())
	}
}
