package rebuild

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/strakefs/strake/fs/layout"
	"github.com/strakefs/strake/internal/rules/space"
)

func TestCopiesUnderWayLeaveHeadroom(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var in incoming
		account := space.Account{Total: 100 << 30, Free: 10 << 30, Avail: 10 << 30}
		admitted := 0
		for in.admit(0, account, 1<<30) {
			admitted++
		}
		if admitted != 4 || !in.admit(1, account, 1<<30) {
			t.Errorf("%d GiB fit into 10 GiB of 100 GiB, or none on another OST", admitted)
		}
		in.release([]transfer{{places: []layout.OSTIndex{0}, bytes: 1 << 30}})
		time.Sleep(2 * spaceLag)
		if !in.admit(0, account, 1<<30) {
			t.Error("a copy that was given up still counts")
		}
	})
}
