package param

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"time"

	"github.com/strakefs/strake/fs/status"
	"github.com/strakefs/strake/internal/snapshots"
)

// opSnapshots carries a snapshots.Order as its value, and is answered by one line whose text is a snapshots.Status.
const opSnapshots = "snapshots"

// How long a reply about snapshots may take. A list waits for the OSTs. A change also waits for the MDT's recovery and for
// the clients, which the server bounds.
const (
	snapshotListTime   = time.Minute
	snapshotChangeTime = 24 * time.Hour
)

// Snapshots has the leading MDS execute a request about snapshots, and returns their status afterwards. A change may block
// for minutes. A process that does not know snapshots gives status.NotSupport.
func (p *Process) Snapshots(o snapshots.Order) (st snapshots.Status, err error) {
	p.Patience = snapshotListTime
	if o.Verb == snapshots.Create || o.Verb == snapshots.Destroy {
		p.Patience = snapshotChangeTime
	}
	err = p.exchange(opSnapshots, o, &st)
	if (o.Verb == snapshots.Create || o.Verb == snapshots.Destroy) && (errors.Is(err, io.ErrUnexpectedEOF) || errors.Is(err, io.EOF)) {
		return st, fmt.Errorf("%w: the MDS has stopped meanwhile; lctl snapshot_list tells whether this has taken effect", err)
	}
	if status.Of(err) == status.Protocol {
		err = status.Errorf(status.NotSupport, "the MDS of this host (%s) is too old for snapshots: upgrade strake, and restart it", p.Version)
	}
	return st, err
}

func (t *talk) snapshots(q *request) error {
	if t.s.o.Snapshots == nil {
		return t.end(status.WrongTarget, errNoMGS, 0)
	}
	var o snapshots.Order
	if err := json.Unmarshal([]byte(q.Value), &o); err != nil {
		return t.broken(fmt.Errorf("no request: %w", err))
	}
	st, err := t.s.o.Snapshots(t.s.ctx, o, t.trail.By)
	if err != nil {
		return t.end(status.Of(err), err, 0)
	}
	return t.endWithJSON(st)
}
