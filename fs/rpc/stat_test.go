package rpc

import (
	"testing"

	"github.com/strakefs/strake/fs/wire"
)

func TestEveryOperationIsCounted(t *testing.T) {
	var times opTimes
	for op := range wire.Op(0x1000) {
		if before := times.count(); op.Known() {
			if times.observe(op, 1); times.count() == before {
				t.Errorf("%v is not counted", op)
			}
		}
	}
}
