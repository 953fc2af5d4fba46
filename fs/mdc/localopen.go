package mdc

import (
	"context"
	"errors"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/strakefs/strake/fs/attr"
	"github.com/strakefs/strake/fs/fid"
	"github.com/strakefs/strake/fs/rpc"
	"github.com/strakefs/strake/fs/status"
	"github.com/strakefs/strake/fs/wire"
	"github.com/strakefs/strake/fs/wire/wirepb"
	"github.com/strakefs/strake/internal/base/handover"
)

// This file has the opens for reading that the MDT does not know of (docs/design-locks.md, "Local opens").
//
// Invariant: a local open is registered before its inode can lose the recorded name, or get other permissions. Other clients
// have to recall locks for that. This client's own changes lie between BeginChange and EndChange.
//
// Invariant: the close of an open never overtakes its registration.

// localOpensMax bounds the local opens at one time, so that a list serves to search them. Further opens send a request.
const localOpensMax = 256

// Subject is what a change is about: an inode, or with a Name an entry of that directory.
type Subject struct {
	FID  fid.FID
	Name string
}

// LocalOpen describes an open for reading that the client has permitted by itself.
type LocalOpen struct {
	FID fid.FID
	// Entry leads to the inode. It is zero for the root directory.
	Entry Subject
	// Cred does not change. Flags are O_NOATIME or none.
	Cred  *attr.Cred
	Flags uint32
}

func (o *LocalOpen) isOf(s Subject) bool { return s == Subject{FID: o.FID} || s == o.Entry }

// localOpen is a LocalOpen from its beginning until it is closed or registered.
type localOpen struct {
	LocalOpen
	handle uint64
	// registered is nil until the registration begins, and is closed when that has ended.
	registered chan struct{}
	// closed says that the application has closed it during the registration.
	closed bool
}

// localOpens is the local opens of one MDT, and the changes that forbid new ones. The zero value has none.
type localOpens struct {
	// allowed is the wire.LocalOpens of the newest reply.
	allowed atomic.Uint32
	// missedAt is when the file of a local open last had to be read from the MDT, in Unix nanoseconds.
	missedAt atomic.Int64

	mu    sync.Mutex
	opens []localOpen // guarded by mu
	// changes are under way, one or two for each calling thread. guarded by mu
	changes []Subject
}

func (t *localOpens) indexLocked(handle uint64) int {
	return slices.IndexFunc(t.opens, func(o localOpen) bool { return o.handle == handle })
}

func (t *localOpens) count() int64 {
	t.mu.Lock()
	defer t.mu.Unlock()
	return int64(len(t.opens))
}

// forget drops the opens whose registration has not begun, after an eviction.
func (t *localOpens) forget() {
	t.allowed.Store(uint32(wire.LocalOpensNever))
	t.mu.Lock()
	defer t.mu.Unlock()
	t.opens = slices.DeleteFunc(t.opens, func(o localOpen) bool { return o.registered == nil })
}

// LocalOpens says whose opens the client may permit by itself.
func (m *MDC) LocalOpens() wire.LocalOpens { return wire.LocalOpens(m.local.allowed.Load()) }

// OpenLocally returns the handle of a new local open, or 0 if the MDT has to be asked. It does not wait.
// Precondition: locks cover the entry, the permissions and the layout, and Register will precede their release.
func (m *MDC) OpenLocally(o LocalOpen) (handle uint64) {
	t := &m.local
	t.mu.Lock()
	defer t.mu.Unlock()
	// The change of a killed caller has had its EndChange, and may still be carried out.
	if len(t.opens) >= localOpensMax || slices.ContainsFunc(t.changes, o.isOf) || m.imp.HasAbandonedChanges() {
		return 0
	}
	handle = wire.ClientHandle | m.chosen.Add(1)
	t.opens = append(t.opens, localOpen{LocalOpen: o, handle: handle})
	return handle
}

// CloseLocally ends an open if that is local, and then returns 0. It returns any other handle, which a report has to close. It does not wait.
func (m *MDC) CloseLocally(handle uint64) uint64 {
	if handle&wire.ClientHandle == 0 {
		return handle
	}
	t := &m.local
	t.mu.Lock()
	defer t.mu.Unlock()
	switch i := t.indexLocked(handle); {
	case i < 0:
		return handle
	case t.opens[i].registered == nil:
		t.opens = slices.Delete(t.opens, i, i+1)
	default:
		t.opens[i].closed = true
	}
	return 0
}

// BeginChange comes before a request that may remove an entry, or give an inode other permissions. It registers their local opens.
// Unless it fails, EndChange must follow once the caches have taken the reply.
func (m *MDC) BeginChange(ctx context.Context, s Subject) error {
	t := &m.local
	t.mu.Lock()
	t.changes = append(t.changes, s)
	t.mu.Unlock()
	err := m.registerForCall(ctx, s)
	if err != nil {
		m.EndChange(s)
	}
	return err
}

// EndChange follows BeginChange.
func (m *MDC) EndChange(s Subject) {
	t := &m.local
	t.mu.Lock()
	defer t.mu.Unlock()
	i := slices.Index(t.changes, s)
	t.changes = slices.Delete(t.changes, i, i+1)
}

// Register tells the MDT of the local opens of an inode. It waits for no client, and for an MDT that is away until ctx ends.
func (m *MDC) Register(ctx context.Context, f fid.FID) error {
	return awaitRegistrations(ctx, m.startRegistrations(func(o *LocalOpen) bool { return o.FID == f }))
}

// RegisterAll is Register for all inodes.
func (m *MDC) RegisterAll(ctx context.Context) error {
	return awaitRegistrations(ctx, m.startRegistrations(everyOpen))
}

func everyOpen(*LocalOpen) bool { return true }

// registerForRead is registerForCall for a read of a file's bytes.
func (m *MDC) registerForRead(ctx context.Context, f fid.FID) error {
	t := &m.local
	t.mu.Lock()
	isLocal := slices.ContainsFunc(t.opens, func(o localOpen) bool { return o.FID == f })
	t.mu.Unlock()
	if !isLocal {
		return nil
	}
	t.missedAt.Store(time.Now().UnixNano())
	return m.registerForCall(ctx, Subject{FID: f})
}

// LocalOpenMissedWithin reports whether the file of a local open has had to be read from the MDT so lately.
func (m *MDC) LocalOpenMissedWithin(age time.Duration) bool {
	return time.Since(time.Unix(0, m.local.missedAt.Load())).Abs() < age
}

// registerForCall is Register for the call of an application, whose wait the mount's timeout ends.
func (m *MDC) registerForCall(ctx context.Context, s Subject) error {
	opens := m.startRegistrations(func(o *LocalOpen) bool { return o.isOf(s) })
	limit := m.imp.RetryLimit()
	if len(opens) == 0 || limit == 0 {
		return awaitRegistrations(ctx, opens)
	}
	handover.WillWait(ctx)
	limited, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	err := awaitRegistrations(limited, opens)
	if err != nil && ctx.Err() == nil {
		return status.Errorf(status.TimedOut, "mdc: the MDT has not taken an open of %v within %v", opens[0].FID, limit)
	}
	return err
}

func awaitRegistrations(ctx context.Context, opens []localOpen) error {
	for _, o := range opens {
		if err := handover.Await(ctx, o.registered); err != nil {
			return err
		}
	}
	return nil
}

// startRegistrations returns some local opens, whose registrations are under way then. Those outlive the caller: after a request that was
// given up, nobody could tell when to send the close.
func (m *MDC) startRegistrations(which func(*LocalOpen) bool) (opens []localOpen) {
	t := &m.local
	t.mu.Lock()
	defer t.mu.Unlock()
	for i := range t.opens {
		o := &t.opens[i]
		if !which(&o.LocalOpen) {
			continue
		}
		if o.registered == nil {
			o.registered = make(chan struct{})
			go m.runRegistration(*o) // MDC.Close cancels its context.
		}
		opens = append(opens, *o)
	}
	return opens
}

// runRegistration makes an ordinary open of a local one. If the MDT refuses, nothing keeps the inode, and calls that need the MDT may fail.
func (m *MDC) runRegistration(o localOpen) {
	ctx := rpc.WithReserve(m.closes.ctx)
	err := m.imp.Do(ctx, m.registration(wire.OpRegisterOpens, o))
	if status.Of(err) == status.NotSystem { // A replica of release 0.3.0 has taken the lead.
		err = m.imp.Do(ctx, m.registration(wire.OpOpenAhead, o))
	}
	if !m.opens.has(o.handle) && ctx.Err() == nil {
		m.log.Warn("the MDT has not taken an open that was made under a lock", "fid", o.FID.String(), "err", err)
	}
	t := &m.local
	t.mu.Lock()
	i := t.indexLocked(o.handle)
	closed := t.opens[i].closed
	t.opens = slices.Delete(t.opens, i, i+1)
	t.mu.Unlock()
	if closed {
		m.QueueReport(Report{FID: o.FID, Handle: o.handle, Urgent: true})
	}
	close(o.registered)
}

// registration is the request for one open. Its reply adds the open to those that a restarted MDT gets back.
func (m *MDC) registration(op wire.Op, o localOpen) *rpc.Request {
	file := &wirepb.AheadFile{Seq: uint64(o.FID.Seq), Oid: o.FID.OID, Handle: o.handle}
	q := &wirepb.OpenAheadRequest{Caller: caller(&Caller{Cred: *o.Cred}), Flags: o.Flags, Files: []*wirepb.AheadFile{file}}
	reply := new(wirepb.OpenAheadReply)
	return &rpc.Request{Op: op, Body: q, Reply: reply, Answered: func(r *rpc.Request) {
		entries, _ := decodeAhead(q, reply, r.N) // A malformed reply counts as a refusal.
		m.opens.openedAhead(q, entries)
	}}
}

// restoreLocal registers all local opens with an MDT that has restarted, before other clients can change anything. The locks over them are
// lost. The usual registrations follow the recovery, and end the opens' time as local ones.
func (m *MDC) restoreLocal(ctx context.Context, v *rpc.Recovery, refused func(f fid.FID, err error)) error {
	m.local.allowed.Store(uint32(wire.LocalOpensNever))
	for _, o := range m.startRegistrations(everyOpen) {
		switch err := v.Do(ctx, m.registration(wire.OpRegisterOpens, o)); {
		case ctx.Err() != nil, errors.Is(err, status.NotConnected):
			return err
		case errors.Is(err, status.Stale), errors.Is(err, status.NotExist):
			refused(o.FID, err)
		}
	}
	return nil
}
