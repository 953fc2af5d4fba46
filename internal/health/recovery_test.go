package health

import (
	"strings"
	"testing"
	"time"

	"github.com/strakefs/strake/internal/admin"
)

// What a silent process said last is not passed off as the present, and a connection that is down is named with its node.
func TestRecoveryOfOtherNodes(t *testing.T) {
	down := func(o Origin) Import { return Import{Origin: o, Target: "OST1", Active: true, Severity: admin.Warning} }
	h := CheckRecovery(Recovery{Targets: []TargetRecovery{{Origin: Origin{Stale: true}, TimeRemainingSec: new(float64)}},
		Imports: []Import{down(Origin{Node: "dead", Stale: true}), down(Origin{Node: "n1"}), down(Origin{Node: "n2"})}}, time.Now())
	if h.Title != "1 target does not report." || len(h.Findings) != 1 || !strings.Contains(h.Findings[0].Title, "from n1") {
		t.Errorf("%+v", h)
	}
}
