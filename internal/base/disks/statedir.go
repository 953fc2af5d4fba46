package disks

import (
	"os"
	"path/filepath"
	"strings"
)

// UnitStateDir is the state directory of the servers' systemd unit.
const UnitStateDir = "/var/lib/strake-server"

// StateDir is where a server keeps what must outlast its disks: the StateDirectory= of its systemd unit, or else its user's usual place.
func StateDir() string {
	if dir, _, _ := strings.Cut(os.Getenv("STATE_DIRECTORY"), ":"); dir != "" {
		return dir
	}
	switch state, home := os.Getenv("XDG_STATE_HOME"), os.Getenv("HOME"); {
	case os.Geteuid() == 0:
	case filepath.IsAbs(state):
		return filepath.Join(state, "strake")
	case filepath.IsAbs(home):
		return filepath.Join(home, ".local", "state", "strake")
	}
	return "/var/lib/strake"
}
