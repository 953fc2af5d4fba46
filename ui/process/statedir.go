package process

import (
	"os"
	"path/filepath"
	"strings"
)

// stateDir is where a server keeps what must outlast its disks: the StateDirectory= of its systemd unit, or else its user's usual place.
func stateDir() string {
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
	return saveDir
}
