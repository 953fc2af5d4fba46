package health

import (
	"strings"
	"testing"

	"github.com/strakefs/strake/internal/admin"
)

func TestFailedBackupOfAFollowerIsAWarning(t *testing.T) {
	found := checkFollowerBackups([]FollowerBackups{{Replica: "sound"}, {Replica: "mds2", Backups: Backups{Dir: "/b", Problem: "no such directory"}}})
	if len(found) != 1 || found[0].Severity != admin.Warning || !strings.Contains(found[0].Title, "by replica mds2: no such directory") {
		t.Errorf("%+v", found)
	}
}
