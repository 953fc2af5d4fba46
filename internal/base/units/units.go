package units

import (
	"errors"
	"fmt"
	"math"
	"math/big"
	"regexp"
	"strings"
	"time"
)

// ErrTooLarge marks a well-formed quantity that does not fit its type.
var ErrTooLarge = errors.New("too large")

const number = `(\d+\.?\d*|\.\d+) ?`

var (
	// A lone "b" is refused, since it means 512 bytes to dd and find.
	sizePattern  = regexp.MustCompile(`^` + number + `(?:([KMGTPEkmgtpe])(?:[Ii]?[Bb])?|(B))?$`)
	durationPart = regexp.MustCompile(`^` + number + `([a-z]*) ?`)

	durationUnits = map[string]time.Duration{
		"ns": 1, "us": time.Microsecond, "ms": time.Millisecond,
		"s": time.Second, "m": time.Minute, "min": time.Minute, "h": time.Hour, "d": day, "day": day, "days": day, "w": 7 * day, "y": 365 * day,
	}
)

const day = 24 * time.Hour

// Size reads a number of bytes: 123B, 64k, 1.5T, 100GB, 4 MiB. All units are powers of 1024.
// A whole number without a unit is multiplied by bare. If bare is 0, only 0 may lack a unit.
func Size(text string, bare uint64) (uint64, error) {
	size, _, err := SizeAndUnit(text, bare)
	return size, err
}

// SizeAndUnit is Size, and also returns the bytes of the unit that text is written in.
func SizeAndUnit(text string, bare uint64) (size, unit uint64, err error) {
	m := sizePattern.FindStringSubmatch(strings.TrimSpace(text))
	switch {
	case m == nil:
		return 0, 0, fmt.Errorf("%q is not a size; write a number and a unit, such as 64K, 100GB or 1.5T", text)
	case m[2] != "":
		bare = 1024 << (10 * strings.Index("KMGTPE", strings.ToUpper(m[2])))
	case m[3] != "":
		bare = 1
	case bare == 0 && m[1] != "0", strings.Contains(m[1], "."):
		return 0, 0, fmt.Errorf("%q needs one of the units B, K, M, G, T, P", text)
	}
	n := scale(m[1], bare)
	if !n.IsUint64() {
		return 0, 0, fmt.Errorf("size %s is %w", text, ErrTooLarge)
	}
	return n.Uint64(), bare, nil
}

// Duration reads what time.ParseDuration reads, if it is not negative, and also days, weeks and years of 365 days: 1d, 1w2d12h, 90 min.
// A number without a unit is multiplied by bare. If bare is 0, only 0 may lack a unit.
func Duration(text string, bare time.Duration) (time.Duration, error) {
	text = strings.TrimSpace(text)
	if d, err := time.ParseDuration(text); (err == nil && d > 0) || text == "0" {
		return d, nil
	}
	sum, _, err := nanoseconds(text, bare)
	if err != nil {
		return 0, err
	}
	if !sum.IsInt64() {
		return 0, fmt.Errorf("duration %s is %w", text, ErrTooLarge)
	}
	return time.Duration(sum.Int64()), nil
}

// LongSeconds reads a duration that may exceed the 292 years of a time.Duration. It also returns the smallest unit in text.
func LongSeconds(text string, bare time.Duration) (seconds int64, smallest time.Duration, err error) {
	sum, smallest, err := nanoseconds(strings.TrimSpace(text), bare)
	if err != nil {
		return 0, 0, err
	}
	if !divideUp(sum, big.NewInt(int64(time.Second))).IsInt64() {
		return 0, 0, fmt.Errorf("duration %s is %w", text, ErrTooLarge)
	}
	return sum.Int64(), smallest, nil
}

func nanoseconds(text string, bare time.Duration) (sum *big.Int, smallest time.Duration, err error) {
	sum = new(big.Int)
	smallest = math.MaxInt64
	for rest := text; ; {
		var unit time.Duration
		m := durationPart.FindStringSubmatch(rest)
		if m != nil {
			unit = durationUnits[m[2]]
			if m[1] == text {
				unit = bare
			}
		}
		if unit == 0 {
			return nil, 0, fmt.Errorf("%q is not a duration; write a number and a unit, such as 30s, 5m, 6h, 1d or 2w", text)
		}
		sum.Add(sum, scale(m[1], uint64(unit)))
		smallest = min(smallest, unit)
		if rest = rest[len(m[0]):]; rest == "" {
			return sum, smallest, nil
		}
	}
}

// Seconds is Duration in whole seconds, which are also the unit of a bare number.
func Seconds(text string) (uint64, error) {
	d, err := Duration(text, time.Second)
	return (uint64(d) + uint64(time.Second-1)) / uint64(time.Second), err
}

// scale multiplies exactly, and rounds up. Precondition: digits match number.
func scale(digits string, factor uint64) *big.Int {
	whole, fraction, _ := strings.Cut(digits, ".")
	n, _ := new(big.Int).SetString(whole+fraction, 10)
	divisor := new(big.Int).Exp(big.NewInt(10), big.NewInt(int64(len(fraction))), nil)
	return divideUp(n.Mul(n, new(big.Int).SetUint64(factor)), divisor)
}

// divideUp divides n in place.
func divideUp(n, divisor *big.Int) *big.Int {
	_, left := n.QuoRem(n, divisor, new(big.Int))
	return n.Add(n, big.NewInt(int64(left.Sign())))
}
