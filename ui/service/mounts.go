package service

import (
	"fmt"
	"path/filepath"
	"strings"
)

// mountUnitsFor names the mount units that an absolute path could need. Wants= ignores those that do not exist. WantsMountsFor= does the
// same, but only since systemd 256.
func mountUnitsFor(path string) (units []string) {
	for path = filepath.Clean(path); path != "/"; path = filepath.Dir(path) {
		var name strings.Builder
		for i, c := range []byte(path[1:]) {
			alphanumeric := ('a' <= c && c <= 'z') || ('A' <= c && c <= 'Z') || ('0' <= c && c <= '9')
			switch {
			case c == '/':
				name.WriteByte('-')
			case alphanumeric, c == ':', c == '_', c == '.' && i > 0:
				name.WriteByte(c)
			default:
				fmt.Fprintf(&name, `\x%02x`, c)
			}
		}
		units = append(units, name.String()+".mount")
	}
	return units
}

// swappablePath is what the sandbox makes writable for a data directory on the disk at mount. That is a bind mount, so a path on the disk
// itself would keep the disk from being swapped, and fail the unit once the disk is dead.
func swappablePath(dir, mount string) string {
	switch {
	case mount == "/" || !plainPath.MatchString(mount):
		return dir
	case filepath.Dir(mount) == "/":
		return mount
	}
	return filepath.Dir(mount)
}
