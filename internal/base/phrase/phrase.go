package phrase

import (
	"fmt"
	"strconv"
	"strings"
	"time"
	"unicode"
	"unicode/utf8"
)

// Count puts a number before the fitting word.
func Count[N int | int64 | uint64](n N, one, many string) string {
	if n == 1 {
		return "1 " + one
	}
	return fmt.Sprintf("%d %s", n, many)
}

// Age rounds a time down for reading: "34 s", "12 min", "3 h", "5 days".
func Age(ms int64) string {
	d := time.Duration(ms) * time.Millisecond
	switch {
	case d < 2*time.Minute:
		return fmt.Sprintf("%d s", d/time.Second)
	case d < 2*time.Hour:
		return fmt.Sprintf("%d min", d/time.Minute)
	case d < 48*time.Hour:
		return fmt.Sprintf("%d h", d/time.Hour)
	}
	return fmt.Sprintf("%d days", d/(24*time.Hour))
}

// Bytes rounds a size for reading: "0.5 KiB", "2.0 GiB".
func Bytes(n int64) string {
	const units = "KMGTPE"
	v, unit := float64(n)/1024, 0
	for ; v >= 1024 && unit+1 < len(units); unit++ {
		v /= 1024
	}
	return fmt.Sprintf("%.1f %ciB", v, units[unit])
}

// Printable returns a name that others chose. It is quoted, with escapes, if it holds what does not print: control
// characters, those that turn the direction of text, or bytes that are no UTF-8.
func Printable(name string) string {
	if utf8.ValidString(name) && !strings.ContainsFunc(name, func(r rune) bool { return !unicode.IsPrint(r) }) {
		return name
	}
	return strconv.Quote(name)
}

var ownerKinds = map[string]string{"usr": "User", "grp": "Group", "prj": "Project"}

// OwnerKind is "User", "Group" or "Project" for usr, grp or prj.
func OwnerKind(kind string) string { return ownerKinds[kind] }

// Owner is "1000 (alice)", or the number alone.
func Owner(id uint32, name string) string {
	if name == "" {
		return fmt.Sprint(id)
	}
	return fmt.Sprintf("%d (%s)", id, Printable(name))
}

// Some lists so many of the names, and says how many more there are.
func Some(named int, names []string) string {
	if over := len(names) - named; over > 0 {
		return fmt.Sprintf("%s and %d more", strings.Join(names[:named], ", "), over)
	}
	return strings.Join(names, ", ")
}
