package lfs

import (
	"errors"
	"strconv"
	"strings"
	"time"

	"github.com/strakefs/strake/internal/base/units"
)

// graceMaxSec is the longest grace time, 2^48-1 seconds.
const graceMaxSec = 1<<48 - 1

var graceUnits = [...]struct {
	letter byte
	sec    uint64
}{{'w', 7 * 24 * 3600}, {'d', 24 * 3600}, {'h', 3600}, {'m', 60}, {'s', 1}}

// graceText is a time as it is shown and typed: 1w2d3h4m5s without the parts that are 0; 0s for none.
func graceText(sec uint64) string {
	if sec == 0 {
		return "0s"
	}
	var b strings.Builder
	for _, u := range graceUnits {
		if n := sec / u.sec; n > 0 {
			b.WriteString(strconv.FormatUint(n, 10))
			b.WriteByte(u.letter)
		}
		sec %= u.sec
	}
	return b.String()
}

// parseGrace reads a time in seconds: 604800, or 1w2d.
func parseGrace(text string) (uint64, error) {
	if strings.EqualFold(text, "notify") {
		return 0, usagef("a grace time of notify is not supported by this version: a soft limit that is exceeded for longer than a grace time blocks")
	}
	sec, _, err := units.LongSeconds(text, time.Second)
	switch {
	case errors.Is(err, units.ErrTooLarge) || sec > graceMaxSec:
		return 0, usagef("grace time %s is too long: at most %d seconds", text, uint64(graceMaxSec))
	case err != nil:
		return 0, usagef("%s is not a grace time; write seconds, or weeks, days, hours, minutes and seconds as in 1w4d12h", strconv.Quote(text))
	}
	return uint64(sec), nil
}
