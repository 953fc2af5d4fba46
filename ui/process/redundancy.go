package process

import (
	"strconv"

	"github.com/strakefs/strake/fs/stats"
	"github.com/strakefs/strake/internal/redundancy"
	"github.com/strakefs/strake/server"
)

// registerRedundancy enters the metrics strake_redundancy_*, which only the process that serves the MDT has.
func (p *Process) registerRedundancy(n *server.Node) {
	p.registerFigures("redundancy", "The copies of file data, and the rebuild of missing ones.", func() []stats.Figure {
		if !n.HasMDT() {
			return nil
		}
		s := n.Redundancy()
		// The number of hosts matters only while no file has objects, and the failure domains stand in for it.
		return redundancyFigures(&s, redundancy.Tolerate(&s, new(n.Replicas()), s.FailureDomains).Margin)
	})
}

func redundancyFigures(s *redundancy.Status, m redundancy.Margin) []stats.Figure {
	all := []stats.Figure{
		{Name: "default_copies", Value: float64(s.DefaultCopies)},
		{Name: "failure_domains", Value: float64(s.FailureDomains)},
		{Name: "degraded_files", Value: float64(s.DegradedFiles)},
		{Name: "lost_files", Value: float64(s.LostFiles)},
		{Name: "unplaced_files", Value: float64(s.UnplacedFiles)},
		{Name: "unsettled_files", Value: float64(s.UnsettledFiles)},
		{Name: "rebuild_left_files", Value: float64(s.FilesLeft)},
		{Name: "rebuild_left_bytes", Value: float64(s.BytesLeft)},
	}
	if !s.Counted {
		return all
	}
	for copies, n := range s.FilesByCopies {
		all = append(all, stats.Figure{Name: "files", Labels: []stats.Label{{Name: "copies", Value: strconv.Itoa(copies)}}, Value: float64(n)})
	}
	return append(all, stats.Figure{Name: "tolerated_disks", Value: float64(m.Disks)}, stats.Figure{Name: "tolerated_servers", Value: float64(m.Servers)})
}
