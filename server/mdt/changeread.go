package mdt

import (
	"github.com/strakefs/strake/fs/changelog"
	"github.com/strakefs/strake/fs/status"
	"github.com/strakefs/strake/fs/wire/wirepb"
	mddlog "github.com/strakefs/strake/server/internal/mdd/changelog"
	"github.com/strakefs/strake/server/internal/mdop"
)

// Commands of a ChangelogRequest.
const (
	changesRead  = 1
	changesClear = 2
)

// changelog answers who reads the log, or is done with records. Only root may: names of all folders are in it.
func (q *request) changelog() error {
	m := &wirepb.ChangelogRequest{}
	if err := q.decodeAs(m); err != nil {
		return err
	}
	if !q.cred.Root() || q.guard.policy.Fenced() || q.guard.policy.MapsAny() {
		return status.Perm
	}
	switch m.Cmd {
	case changesRead:
		q.op.Env.WillWait()
		if err := q.h.FlushClients(q.ctx()); err != nil {
			return err
		}
		page, err := q.h.changes.Read(string(m.User), m.First, m.Last)
		q.c.Reply = &wirepb.ChangelogReply{Page: page}
		return err
	case changesClear:
		if q.guard.frozen() {
			return status.ReadOnly
		}
		if err := q.op.Admit(q.ctx(), mdop.Reserve); err != nil {
			return err
		}
		return q.h.changes.Clear(string(m.User), m.Last)
	}
	return status.Errorf(status.NotSupport, "mdt: changelog command %d", m.Cmd)
}

// DecodeChangelogUser reads a record of the table of users: who it is, which types it wants (0: the log's own) and the last record that it is
// done with. The log's own record has no name, the types of users who have not said which, and the last record removed.
func DecodeChangelogUser(k, v []byte) (name string, mask changelog.Mask, done uint64, err error) {
	return mddlog.DecodeUser(k, v)
}
