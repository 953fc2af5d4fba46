package dash

import (
	"encoding/json"
	"fmt"
	"math"
	"regexp"
	"strconv"
	"strings"

	"github.com/strakefs/strake/ui/terminal"
)

// amount is a JSON number in the field's unit, or a string as a person has typed it. One that is absent or blank changes nothing.
type amount struct{ json.RawMessage }

// readAmount returns nil for an amount that is not given.
func readAmount(what string, a amount, parse func(string) (uint64, error)) (*uint64, error) {
	var text string
	if len(a.RawMessage) > 0 && json.Unmarshal(a.RawMessage, &text) != nil {
		text, parse = string(a.RawMessage), parseCount
	}
	if text = strings.TrimSpace(text); text == "" {
		return nil, nil
	}
	n, err := parse(text)
	if err != nil {
		return nil, invalid("%s: %v", what, err)
	}
	return &n, nil
}

func parseCount(text string) (uint64, error) {
	n, err := strconv.ParseUint(text, 10, 64)
	if err != nil {
		return 0, fmt.Errorf("%q is not a whole number", text)
	}
	return n, nil
}

var longUnit = regexp.MustCompile(`([KMGTP])I?B$`)

// parseBytes wants a unit, since lfs setquota takes a bare number for KiB and the API for bytes.
func parseBytes(text string) (uint64, error) {
	if n, err := strconv.ParseFloat(text, 64); err == nil && n != 0 {
		return 0, fmt.Errorf("%q needs one of the units B, K, M, G, T, P", text)
	}
	return scaled(longUnit.ReplaceAllString(strings.ToUpper(text), "$1"), "BKMGTP", 1, 1<<10, 1<<20, 1<<30, 1<<40, 1<<50)
}

func parseSeconds(text string) (uint64, error) {
	return scaled(text, "smhdw", 1, 60, 3600, 86400, 604800)
}

// scaled reads a number with at most one of the letters behind it. Precondition: text is not empty.
func scaled(text, letters string, factors ...float64) (uint64, error) {
	digits, factor := text, 1.0
	if i := strings.IndexByte(letters, text[len(text)-1]); i >= 0 {
		digits, factor = text[:len(text)-1], factors[i]
	}
	if n, err := strconv.ParseFloat(strings.TrimSpace(digits), 64); err == nil && n >= 0 && n*factor < 1<<63 {
		return uint64(n * factor), nil
	}
	return 0, fmt.Errorf("%q is not a number with one of the units %s", text, letters)
}

func bytesText(n uint64) string {
	if n < 1<<10 {
		return fmt.Sprint(n, " B")
	}
	return terminal.Bytes(int64(min(n, math.MaxInt64)), 0)
}

// secondsText is exact: "90 min", "7 days".
func secondsText(n uint64) string {
	switch {
	case n == 0 || n%60 != 0:
		return fmt.Sprint(n, " s")
	case n%3600 != 0:
		return fmt.Sprint(n/60, " min")
	case n%86400 != 0:
		return fmt.Sprint(n/3600, " h")
	}
	return count(int(n/86400), "day", "days")
}

func countText(n uint64) string { return strconv.FormatUint(n, 10) }
