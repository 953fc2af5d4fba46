package suite

import (
	"context"
	"fmt"
	"path/filepath"
	"sync/atomic"
	"time"

	"github.com/strakefs/strake/ui/param"
)

// stacksAfter is how long a call lasts before the torture logs stacks. It leaves a busy client the time to reply before a call that just
// exceeds pauseLimit has ended.
const stacksAfter = pauseLimit - 3*time.Second

// watchCalls logs the clients' stacks while a worker's call is about to exceed pauseLimit. Afterwards nothing tells what it has waited for.
func (l *roomLoad) watchCalls(clients []*node, over *atomic.Bool) {
	var logged int64 // The calls that began before this time are in the log.
	for ; !over.Load(); time.Sleep(time.Second) {
		for _, w := range l.workers {
			began := w.began.Load()
			if began <= logged || time.Since(time.Unix(0, began)) < stacksAfter {
				continue
			}
			logged = time.Now().UnixNano()
			for _, client := range clients {
				text, err := client.liveStacks()
				if err != nil {
					text = err.Error()
				}
				l.t.Logf("worker %d has waited for %v; the stacks of %s:\n%s", w.index, stacksAfter, client.name, text)
			}
		}
	}
}

// liveStacks returns the stacks of the node's goroutines without ending the process.
func (n *node) liveStacks() (string, error) {
	sockets, _ := filepath.Glob(fmt.Sprintf("/run/strake/*-%d.sock", n.pid.Load())) // The pattern is valid.
	if len(sockets) != 1 {
		return "", fmt.Errorf("%s has the parameter sockets %v", n.name, sockets)
	}
	process, err := param.Dial(context.Background(), sockets[0])
	if err != nil {
		return "", err
	}
	defer process.Close()
	reply, err := process.Set("process.stacks", "now")
	if err != nil {
		return "", err
	}
	return reply[0].Text, nil
}
