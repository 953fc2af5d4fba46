package cluster_test

import (
	"fmt"
	"path/filepath"
	"testing"
	"time"

	"github.com/strakefs/strake/fs/stats"
	"github.com/strakefs/strake/server"
	"github.com/strakefs/strake/server/config"
)

// domain is an OSS with one OST, in a failure domain of its own.
type domain struct {
	server.Options
	s    *system
	stop func()
}

// start starts the OSS again after stop, at the same address.
func (d *domain) start() { _, d.stop = d.s.start(d.Options) }

// newDomainSystem is newSystem with so many failure domains. Domain i has OST i.
func newDomainSystem(t testing.TB, count int) (*system, []*domain) {
	s := newSystem(t)
	domains := []*domain{{s.oss, s, s.stopOSS}}
	for len(domains) < count {
		domains = append(domains, s.addDomain())
	}
	return s, domains
}

// addDomain starts one more OSS. Only mounts that are made afterwards know its OST.
func (s *system) addDomain() *domain {
	d, known := &domain{Options: s.oss, s: s}, len(s.config.Targets)
	d.Stats, d.Config.Listen, d.Config.FailureDomain = stats.NewRegistry(), "127.0.0.1:0", fmt.Sprint("domain", known-1)
	d.Config.Targets = []config.Target{{Kind: config.OST, Dir: filepath.Join(s.base(), fmt.Sprint("ost", known-1))}}
	var n *server.Node
	for n, d.stop = s.start(d.Options); len(s.config.Targets) <= known; {
		var err error
		if s.config, err = n.View(s.t.Context()); err != nil {
			s.t.Fatal(err)
		}
	}
	addresses := s.config.Targets[known].Addresses
	d.Config.Listen = string(addresses[len(addresses)-1])
	for state := ""; state != "up"; time.Sleep(time.Millisecond) { // Else the first files could start degraded.
		_ = s.stats.Walk(fmt.Sprintf("osp.%s-*.state", s.config.Targets[known].Name), func(e stats.Entry) error { state = e.Text(); return nil })
	}
	return d
}
