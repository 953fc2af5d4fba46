package dash

import (
	"encoding/json"
	"fmt"
	"math"
	"strconv"
	"strings"

	"github.com/strakefs/strake/internal/base/phrase"
	"github.com/strakefs/strake/internal/base/units"
	"github.com/strakefs/strake/ui/terminal"
)

// amount is a JSON number in the field's unit, or a string as a person has typed it. One that is absent or blank changes nothing.
type amount struct{ json.RawMessage }

// text is the amount as it was written, and empty if it is not given.
func (a amount) text() string {
	var text string
	if json.Unmarshal(a.RawMessage, &text) != nil {
		return string(a.RawMessage)
	}
	return strings.TrimSpace(text)
}

// readAmount returns nil for an amount that is not given.
func readAmount(what string, a amount, parse func(string) (uint64, error)) (*uint64, error) {
	var text string
	if len(a.RawMessage) > 0 && json.Unmarshal(a.RawMessage, &text) != nil {
		text = string(a.RawMessage)
		parse = parseCount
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
		return 0, fmt.Errorf("%q is not a whole number of 0 or more", text)
	}
	return n, nil
}

// parseBytes wants a unit, since lfs setquota takes a bare number for KiB and the API for bytes.
func parseBytes(text string) (uint64, error) {
	n, err := units.Size(text, 0)
	if n > math.MaxInt64 {
		return 0, fmt.Errorf("size %s is %w", text, units.ErrTooLarge)
	}
	return n, err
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

func count(n int, one, many string) string { return phrase.Count(n, one, many) }

func printable(name string) string { return phrase.Printable(name) }
