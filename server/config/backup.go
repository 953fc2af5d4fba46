package config

import (
	"path/filepath"
	"strconv"
	"strings"
	"time"

	"github.com/strakefs/strake/internal/base/units"
)

// Backups is a schedule of backups. The zero value makes none.
type Backups struct {
	// Dir is an absolute path.
	Dir   string
	Every time.Duration
	// Keep is how many stay, 1 or more.
	Keep int
}

const (
	defaultBackupEvery = 6 * time.Hour
	defaultBackupKeep  = 8
)

func resolveBackups(c *Config, s Settings) (err error) {
	dir, ok := s.one(KeyBackupDir)
	switch {
	case !ok && (s.has(KeyBackupEvery) || s.has(KeyBackupKeep)):
		return invalidf("%s and %s need a folder; add --%s DIR", KeyBackupEvery, KeyBackupKeep, KeyBackupDir)
	case !ok:
		return nil
	case c.MDTs() == 0:
		return invalidf("%s: role %v has no MDT to back up; remove it", s.origin(KeyBackupDir), c.Roles)
	case !validFolder(dir) || !filepath.IsAbs(dir):
		return invalidf("%s: %q is no absolute path of a folder", s.origin(KeyBackupDir), dir)
	}
	b := Backups{Dir: filepath.Clean(dir), Every: defaultBackupEvery, Keep: defaultBackupKeep}
	own := []string{c.Base}
	for _, t := range c.Targets {
		own = append(own, t.Dir)
	}
	for _, m := range c.Mounts {
		own = append(own, m.Dir)
	}
	for _, dir := range own {
		if abs, err := filepath.Abs(dir); dir != "" && err == nil && strings.HasPrefix(b.Dir+"/", abs+"/") {
			return invalidf("%s: backups in %s would be lost with the file system; choose a place outside", s.origin(KeyBackupDir), dir)
		}
	}
	if text, ok := s.one(KeyBackupEvery); ok {
		// The names of backups tell seconds.
		if b.Every, err = units.Duration(text, 0); err != nil || b.Every < time.Second || b.Every > maxDuration {
			return invalidf("%s: %q is no duration between 1s and 24h; write 30m or 6h", s.origin(KeyBackupEvery), text)
		}
	}
	if text, ok := s.one(KeyBackupKeep); ok {
		if b.Keep, err = strconv.Atoi(text); err != nil || b.Keep < 1 {
			return invalidf("%s: %q is no number of backups; want 1 or more", s.origin(KeyBackupKeep), text)
		}
	}
	c.Backups = b
	return nil
}
