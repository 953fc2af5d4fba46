package lfs

import (
	"fmt"
	"path/filepath"
	"time"

	"github.com/strakefs/strake/fs/virtual"
)

const trashRow = "%-12s  %-19s  %-4s  %-8s  %12v  %s\n"

// removalGroups sorts entries of the trash by removal. The temporary files of a process are a group of their own.
type removalGroups struct {
	list [][]virtual.TrashEntry
	// latest is the index in list of each remover's latest group.
	latest map[virtual.Remover]int
}

// add takes the entries oldest first.
func (g *removalGroups) add(e virtual.TrashEntry) {
	key := virtual.Remover{Removal: e.By.Removal, Temporary: e.By.Temporary}
	if i, ok := g.latest[key]; ok {
		last := g.list[i][len(g.list[i])-1]
		if e.By.Continues(last.By, time.Duration(e.RemovedNs-last.RemovedNs)) {
			g.list[i] = append(g.list[i], e)
			return
		}
	}
	if g.latest == nil {
		g.latest = map[virtual.Remover]int{}
	}
	g.latest[key] = len(g.list)
	g.list = append(g.list, []virtual.TrashEntry{e})
}

func (l *trashLister) printGroups(s *session, p trashPlace, groups [][]virtual.TrashEntry) {
	for _, group := range groups {
		if l.owners == nil {
			l.owners = map[uint32]string{}
			s.printf(trashRow, "ID", "REMOVED", "TYPE", "OWNER", "SIZE", "PATH")
		}
		// Scripts take every line of the standard output after the first for an entry.
		_ = s.out.Flush() // The writer keeps its error for the last flush.
		_, _ = fmt.Fprintf(s.err, "# %s\n", removalHeading(group[0].By))
		for _, e := range group {
			l.print(s, filepath.Join(p.mount, string(e.Path)), &e)
		}
	}
}

func removalHeading(by virtual.Remover) string {
	process := "an unknown process"
	if by.Removal != 0 {
		process = fmt.Sprintf("%s (pid %d)", safe(by.Program), by.PID)
	}
	if by.Temporary {
		return "temporary or replaced files of " + process
	}
	return "removed by " + process
}
