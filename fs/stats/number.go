package stats

import (
	"fmt"
	"strconv"
	"strings"
	"sync/atomic"
)

// Range is what people may set a number to, both ends included. Unit is what one of theirs is in the variable, such as 1 << 20 for MiB
// that are kept as bytes; 0 means 1.
type Range struct{ Min, Max, Unit int64 }

// Number registers v as a parameter, as Param does. On a nil registry it does nothing.
func (r *Registry) Number(path, help string, v *atomic.Int64, in Range) {
	r.WatchedNumber(path, help, v, in, func() {})
}

// WatchedNumber is Number, and calls changed each time that v was set.
func (r *Registry) WatchedNumber(path, help string, v *atomic.Int64, in Range, changed func()) {
	if r == nil {
		return
	}
	unit := max(in.Unit, 1)
	r.Param(path, help, func() string { return strconv.FormatInt(v.Load()/unit, 10) }, func(text string) error {
		n, err := strconv.ParseInt(strings.TrimSpace(text), 10, 64)
		if err != nil || n < in.Min || n > in.Max {
			return fmt.Errorf("%s is a number from %d to %d, not %q", path[strings.LastIndexByte(path, '.')+1:], in.Min, in.Max, text)
		}
		v.Store(n * unit)
		changed()
		return nil
	})
}
