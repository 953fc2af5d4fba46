package lfs

import (
	"errors"
	"strconv"
	"strings"
	"time"

	"github.com/strakefs/strake/fs/attr"
	"github.com/strakefs/strake/internal/base/units"
)

// cutSign cuts + or - off a value: more than it, or less; 0 for neither.
func cutSign(text string) (int, string) {
	switch {
	case strings.HasPrefix(text, "+"):
		return 1, text[1:]
	case strings.HasPrefix(text, "-"):
		return -1, text[1:]
	}
	return 0, text
}

// amount is a number that others are compared with.
type amount struct {
	sign int
	n    uint64
	// unit is what n was given in: as much as n is what makes n of them, the last one perhaps in part.
	unit uint64
}

func (a amount) holds(v uint64) bool {
	switch a.sign {
	case 1:
		return v > a.n
	case -1:
		return v < a.n
	}
	return v == a.n || v < a.n && v > a.n-a.unit
}

// parseNumber reads [+-]N.
func parseNumber(text string) (amount, error) {
	sign, digits := cutSign(text)
	n, err := strconv.ParseUint(digits, 10, 64)
	if err != nil || digits[0] == '+' {
		return amount{}, usagef("%s is not a number, with + or - before it for more or less", strconv.Quote(text))
	}
	return amount{sign: sign, n: n, unit: 1}, nil
}

// parseBytes reads [+-]SIZE, also with find(1)'s suffixes c for bytes and b for 512 of them. plain is what a number without a unit counts.
func parseBytes(text string, plain uint64) (amount, error) {
	sign, size := cutSign(text)
	switch strings.TrimLeft(size, "0123456789") {
	case "c":
		plain, size = 1, size[:len(size)-1]
	case "b":
		plain, size = 512, size[:len(size)-1]
	}
	n, unit, err := units.SizeAndUnit(size, plain)
	switch {
	case errors.Is(err, units.ErrTooLarge):
		return amount{}, usagef("size %s is too large", strconv.Quote(text))
	case err != nil:
		return amount{}, usagef("%s is not a size; write a number with one of c (bytes), k, m, g behind it, and + or - before it for more or less", strconv.Quote(text))
	}
	for n%unit != 0 { // 1.5G is compared as 1536M is.
		unit = max(unit>>10, 1)
	}
	return amount{sign: sign, n: n, unit: unit}, nil
}

// exactly makes an amount mean just as much, whatever unit it was given in.
func exactly(a amount, err error) (amount, error) {
	a.unit = 1
	return a, err
}

// age is how long ago something was.
type age struct {
	sign int
	n    int64 // of units
	unit int64 // seconds
	// minutes is find(1)'s way with -mmin and the like: the whole time counts, and the minute that has begun.
	minutes bool
}

// parseAge reads [+-]N, in days, or with suffixes such as 8h20m, which are counted in the smallest of their units.
func parseAge(text string) (age, error) {
	sign, rest := cutSign(text)
	seconds, smallest, err := units.LongSeconds(rest, 24*time.Hour)
	if err != nil {
		return age{}, usagef("%s is not a time; write days, or numbers with s, m, h, d, w, y behind them, and + or - before it for longer or less long ago", strconv.Quote(text))
	}
	unit := max(int64(smallest/time.Second), 1)
	for _, smaller := range [...]int64{86400, 3600, 60, 1} {
		if strings.Contains(rest, ".") && seconds%unit != 0 { // 1.5d is compared as 36h is.
			unit = min(unit, smaller)
		}
	}
	return age{sign: sign, n: seconds / unit, unit: unit}, nil
}

// parseMinutes reads [+-]N as find(1) does for -mmin.
func parseMinutes(text string) (age, error) {
	n, err := parseNumber(text)
	if err != nil || n.n > 1<<40 {
		return age{}, usagef("%s is not a number of minutes, with + or - before it for longer or less long ago", strconv.Quote(text))
	}
	return age{sign: n.sign, n: int64(n.n), unit: 60, minutes: true}, nil
}

// holds compares how long t is ago. What has begun of a unit does not count.
func (a *age) holds(now, t attr.Time) bool {
	seconds := now.Sec - t.Sec
	if now.Nsec < t.Nsec {
		seconds--
	}
	units := seconds / a.unit
	if seconds%a.unit < 0 {
		units--
	}
	switch {
	case a.sign < 0:
		return units < a.n
	case a.sign > 0 && a.minutes:
		return units >= a.n
	case a.sign > 0:
		return units > a.n
	case a.minutes:
		return units == a.n-1
	}
	return units == a.n
}

// dateForms are those of a time in the command line; without a date it is today's.
var dateForms = [...]string{"2006-01-02 15:04:05", "2006-01-02T15:04:05", "2006-01-02 15:04", "2006-01-02", "15:04:05", "15:04"}

// parseDate reads a point in time: a date, a time of today, or seconds since 1970 with or without @.
func parseDate(text string, now time.Time) (attr.Time, error) {
	if n, err := strconv.ParseInt(strings.TrimPrefix(text, "@"), 10, 62); err == nil {
		return attr.Time{Sec: n}, nil
	}
	for _, form := range dateForms {
		t, err := time.ParseInLocation(form, text, now.Location())
		if err != nil {
			continue
		}
		if !strings.HasPrefix(form, "2006") {
			t = time.Date(now.Year(), now.Month(), now.Day(), t.Hour(), t.Minute(), t.Second(), 0, now.Location())
		}
		return attr.TimeOf(t), nil
	}
	return attr.Time{}, usagef("%s is not a time; write it as 2026-12-31 23:59:59, a part of that, or @ and seconds since 1970", strconv.Quote(text))
}

// permission compares permission bits.
type permission struct {
	bits uint32
	how  byte // 0: these, '-': these and others, '/': one of these
}

func (p permission) holds(mode uint32) bool {
	switch p.how {
	case '-':
		return mode&p.bits == p.bits
	case '/':
		return mode&p.bits != 0 || p.bits == 0
	}
	return mode&attr.PermMask == p.bits
}

// parsePermission reads MODE, -MODE or /MODE, octal or as chmod(1) takes it: u+rw,g=r.
func parsePermission(text string) (permission, error) {
	p := permission{}
	mode := text
	if mode != "" && (mode[0] == '-' || mode[0] == '/') {
		p.how, mode = mode[0], mode[1:]
	}
	bad := usagef("%s is not a mode; write it as 644, -u+w or /222", strconv.Quote(text))
	if n, err := strconv.ParseUint(mode, 8, 32); err == nil {
		if n > attr.PermMask {
			return p, bad
		}
		p.bits = uint32(n)
		return p, nil
	}
	for clause := range strings.SplitSeq(mode, ",") {
		var ok bool
		if p.bits, ok = symbolic(p.bits, clause); !ok {
			return p, bad
		}
	}
	return p, nil
}

// symbolic applies one clause such as ug+rw to permission bits.
func symbolic(have uint32, clause string) (uint32, bool) {
	at := strings.IndexAny(clause, "+-=")
	if at < 0 {
		return 0, false
	}
	who := uint32(0) // a bit in each of the classes that are meant
	for _, c := range clause[:at] {
		i := strings.IndexRune("ogu", c)
		switch {
		case c == 'a':
			who |= 0o111
		case i < 0:
			return 0, false
		default:
			who |= 1 << (3 * i)
		}
	}
	if at == 0 {
		who = 0o111
	}
	set := uint32(0)
	for _, c := range clause[at+1:] {
		switch c {
		case 'r':
			set |= who * 4
		case 'w':
			set |= who * 2
		case 'x':
			set |= who
		case 's':
			set |= who&0o100>>6*attr.SetUID | who&0o010>>3*attr.SetGID
		case 't':
			set |= attr.Sticky
		default:
			return 0, false
		}
	}
	switch clause[at] {
	case '+':
		return have | set, true
	case '-':
		return have &^ set, true
	}
	return have&^(who*7) | set, true
}
