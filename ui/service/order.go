package service

import (
	"maps"
	"path/filepath"
	"slices"
	"strings"

	"github.com/strakefs/strake/server/config"
)

// rank is a node's place in the order in which a host's units start. They stop in the opposite order, so a client can write back.
type rank int

const (
	rankMGS rank = iota
	rankMDS
	rankOSS
	rankMountingServer
	rankClient
)

func rankOf(c config.Config) rank {
	switch {
	case c.HostMGS:
		return rankMGS
	case !c.Roles.Servers():
		return rankClient
	case c.Roles.Has(config.RoleClient):
		return rankMountingServer
	case c.Roles.Has(config.RoleMDS):
		return rankMDS
	}
	return rankOSS
}

// hostNodes returns the ranks of the nodes that have a file in dir, by name. The usual names of servers count even without a file,
// since the package's units can be enabled later without strake service install.
func hostNodes(dir string) map[string]rank {
	nodes := map[string]rank{"mds": rankMGS, "mds-oss": rankMGS, "all": rankMGS, "oss": rankOSS}
	files, _ := filepath.Glob(filepath.Join(dir, "*.yaml"))
	for _, path := range files {
		name := strings.TrimSuffix(filepath.Base(path), ".yaml")
		if !validName.MatchString(name) || path == config.DefaultFile {
			continue
		}
		settings, err := config.ReadFile(path)
		if err != nil {
			continue // Such a node does not start either.
		}
		if cfg, err := config.New(settings); err == nil {
			nodes[name] = rankOf(cfg)
		}
	}
	return nodes
}

// ordering is the lines that order the instance among the host's other nodes. They go both ways, so it does not matter which node
// was installed first.
func (in *instance) ordering(nodes map[string]rank) string {
	own := rankOf(in.cfg)
	var lines strings.Builder
	for _, name := range slices.Sorted(maps.Keys(nodes)) {
		switch {
		case name == in.name:
		case nodes[name] < own:
			lines.WriteString("After=" + unitOf(name) + "\n")
		case nodes[name] > own:
			lines.WriteString("Before=" + unitOf(name) + "\n")
		}
	}
	return lines.String()
}
