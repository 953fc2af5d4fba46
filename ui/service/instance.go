package service

import (
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/strakefs/strake/assets"
	"github.com/strakefs/strake/internal/base/disks"
	"github.com/strakefs/strake/server/config"
)

// Places.
const (
	configDir = "/etc/strake"
	unitDir   = "/etc/systemd/system"
	packaged  = "/usr/bin/strake"
	account   = "strake"
)

var (
	validName = regexp.MustCompile(`^[A-Za-z0-9_][A-Za-z0-9_.-]{0,63}$`)
	// plainPath is what a unit can name between quotes without an escape.
	plainPath = regexp.MustCompile(`^/[^"'\\%$\x00-\x1f]*$`)
	// hidden is what ProtectHome takes from a server.
	hidden = regexp.MustCompile(`^/(home|root|run/user)(/|$)`)
)

func configOf(name string) string { return filepath.Join(configDir, name+".yaml") }

// instance is a node that is to be installed.
type instance struct {
	name, binary string
	settings     config.Settings
	cfg          config.Config
	// own says that the administrator has written the configuration file.
	own bool
}

// newInstance checks a node's settings. Without any they are those of the file that the name has.
func newInstance(name, binary string, s config.Settings) (*instance, error) {
	if name != "" && !validName.MatchString(name) {
		return nil, usagef("--name %q: want up to 64 letters, digits, '_', '.' or '-'", name)
	}
	in := &instance{name: name, binary: binary, settings: s, own: len(s) == 0 && name != ""}
	var err error
	if in.own {
		in.settings, err = config.ReadFile(configOf(name))
	} else {
		err = settle(s)
	}
	if err != nil {
		return nil, err
	}
	if in.cfg, err = config.New(in.settings); err != nil {
		return nil, err
	}
	if name == "" {
		in.name = strings.ReplaceAll(in.cfg.Roles.String(), ",", "-")
	}
	for _, path := range append(in.folders(), binary) {
		switch {
		case !plainPath.MatchString(path):
			return nil, usagef(`%q: a unit needs a path from /, without any of "'\%%$`, path)
		case !in.mounting() && hidden.MatchString(path):
			return nil, usagef("%s: a server's sandbox hides home folders; put data below /srv, and the binary into /usr/local/bin", path)
		}
	}
	return in, nil
}

// settle makes settings mean the same to a service: that has another working folder, and cannot read root's token file.
func settle(s config.Settings) error {
	if files := s[config.KeyTokenFile].Values; len(files) > 0 {
		token, err := os.ReadFile(files[len(files)-1])
		if err != nil {
			return fmt.Errorf("--%s: %w", config.KeyTokenFile, err)
		}
		s[config.KeyToken] = config.Setting{Values: []string{strings.TrimSpace(string(token))}, Origin: s[config.KeyTokenFile].Origin}
		delete(s, config.KeyTokenFile)
	}
	for _, k := range config.Keys() {
		for i, v := range s[k.Name].Values {
			kind := ""
			if k.Name == config.KeyData && (strings.HasPrefix(v, "mdt=") || strings.HasPrefix(v, "ost=")) {
				kind, v = v[:4], v[4:]
			}
			if k.Arg != "DIR" && k.Arg != "FILE" || v == "" {
				continue
			}
			abs, err := filepath.Abs(v)
			if err != nil {
				return err
			}
			s[k.Name].Values[i] = kind + abs
		}
	}
	return nil
}

func (in *instance) mounting() bool { return in.cfg.Roles.Has(config.RoleClient) }

// folders are those that the node writes to, outer ones first.
func (in *instance) folders() []string {
	var dirs []string
	if in.cfg.Base != "" {
		dirs = append(dirs, in.cfg.Base)
	}
	for _, t := range in.cfg.Targets {
		dirs = append(dirs, t.Dir)
	}
	return append(dirs, in.settings[config.KeyBackupDir].Values...)
}

// configText is settings as a file.
func configText(s config.Settings) string {
	text := "# Every flag of strake(8) is a key. After a change of folders, run strake service install --name NAME again.\n"
	for _, k := range config.Keys() {
		var values []string
		for _, v := range s[k.Name].Values {
			values = append(values, strconv.Quote(v))
		}
		switch {
		case len(values) > 1 && k.Repeated:
			text += k.Name + ": [" + strings.Join(values, ", ") + "]\n"
		case len(values) > 0:
			text += k.Name + ": " + values[len(values)-1] + "\n"
		}
	}
	return text
}

// joined is settings without the token and --replace, which are needed once.
func joined(s config.Settings) config.Settings {
	s = maps.Clone(s)
	delete(s, config.KeyToken)
	delete(s, config.KeyReplace)
	return s
}

// file is something to write.
type file struct{ path, text string }

// unit is the unit that the instance needs, and what it has beside the package's or in place of it.
func (in *instance) unit() file {
	text := assets.System("server.service")
	if in.mounting() {
		text = assets.System("mounting.service")
	}
	if in.binary != packaged {
		text = strings.ReplaceAll(text, packaged, `"`+in.binary+`"`)
	}
	return file{filepath.Join(unitDir, unitOf(in.name)), text}
}

// dropIn is what the unit has to know of the instance.
func (in *instance) dropIn() file {
	unit, service := "# Written by strake service install, again each time. For changes of your own: systemctl edit.\n[Unit]\n", "[Service]\n"
	for _, dir := range in.folders() {
		writable := dir
		switch {
		case slices.Contains(in.settings[config.KeyBackupDir].Values, dir):
			writable = "-" + dir // a file system does not wait for the place of its backups
		case len(in.cfg.Targets) > 1 && dir != in.cfg.Base:
			// The server knows a disk that is not mounted from a new one, and goes on without it.
			mounts := strings.Join(mountUnitsFor(dir), " ")
			unit += "Wants=" + mounts + "\nAfter=" + mounts + "\n"
			writable = "-" + swappablePath(dir, disks.Of(dir).Mount)
		default:
			unit += `RequiresMountsFor="` + dir + "\"\n"
		}
		if !in.mounting() {
			service += `ReadWritePaths="` + writable + "\"\n"
		}
	}
	for _, m := range in.cfg.Mounts { // A disk that is mounted later would hide the mount.
		for _, mount := range mountUnitsFor(filepath.Dir(filepath.Join("/", m.Dir))) {
			unit += "After=" + mount + "\n"
		}
	}
	unit += in.ordering(hostNodes(configDir))
	return file{filepath.Join(unitDir, unitOf(in.name)+".d", "10-install.conf"), unit + service}
}
