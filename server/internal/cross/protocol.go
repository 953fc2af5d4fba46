package cross

import (
	"cmp"
	"context"
	"errors"

	"github.com/strakefs/strake/store"
)

// Session names one connection from the coordinator to a participant.
type Session struct{ Starts, Serial uint64 }

func (s Session) follows(other Session) bool {
	return cmp.Or(cmp.Compare(s.Starts, other.Starts), cmp.Compare(s.Serial, other.Serial)) > 0
}

// HoldID numbers the prepare requests of a coordinator's start, from 1.
type HoldID uint64

// Decision is what one participant has to apply.
type Decision struct {
	// Number counts the participant's decisions, from 1.
	Number uint64
	Change []byte
	// Hold ends when the change is committed. It is not stored, and a recovery ignores it.
	Hold HoldID
}

// Recovery is the first request of a session.
type Recovery struct {
	// Last is the number of the participant's latest decision. Unconfirmed has those up to Last that it may lack, in order.
	Last        uint64
	Unconfirmed []Decision
}

// Prepared is the reply to a prepare request.
type Prepared struct {
	Records []byte
	// Refusal, if not nil, is why the operation fails. The participant holds no locks for it then.
	Refusal error
}

// Peer is a participant as the coordinator reaches it. After an error the request may have run, or may still run.
type Peer interface {
	Recover(ctx context.Context, s Session, r Recovery) error
	Prepare(ctx context.Context, s Session, id HoldID, part []byte) (Prepared, error)
	Release(ctx context.Context, s Session, id HoldID) error
	Apply(ctx context.Context, s Session, decisions []Decision) error
}

// Rider adds this package's records to a transaction of its caller, so that both are committed or neither is.
type Rider func(*store.Tx)

var (
	// ErrSessionEnded refuses a request whose session a later one has replaced, or a restart has ended.
	ErrSessionEnded = errors.New("cross: the session has ended")
	// ErrDiverged says that a participant or the coordinator has lost committed operations, as by a restore.
	ErrDiverged = errors.New("cross: this MDT and MDT 0 disagree about past operations")
)
