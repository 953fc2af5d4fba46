package param

import (
	"encoding/json"
	"fmt"

	"github.com/strakefs/strake/fs/status"
	"github.com/strakefs/strake/ui/internal/manage"
)

// opManage carries a manage.Request as its value, and is answered by one line whose text is a manage.Reply.
const opManage = "manage"

// Manage makes a request about accounts, alerts or maintenance, and returns when what it changes is on disk. While the process starts the
// error has kind status.NotConnected.
func (p *Process) Manage(q manage.Request) (r manage.Reply, err error) {
	err = p.exchange(opManage, q, &r)
	if status.Of(err) == status.Protocol {
		err = fmt.Errorf("the running process is older than this command, so restart it first: %w", err)
	}
	return r, err
}

func (t *talk) manage(q *request) error {
	if t.s.o.Manage == nil {
		return t.end(status.WrongTarget, errNoMGS, 0)
	}
	var asked manage.Request
	if err := json.Unmarshal([]byte(q.Value), &asked); err != nil {
		return t.broken(fmt.Errorf("no request: %w", err))
	}
	asked.By = t.trail.By
	reply, err := t.s.o.Manage(t.s.ctx, asked)
	if err != nil {
		return t.end(status.Of(err), err, 0)
	}
	return t.endWithJSON(reply)
}
