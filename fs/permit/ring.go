package permit

import (
	"bytes"
	"context"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/strakefs/strake/fs/fid"
	"github.com/strakefs/strake/fs/status"
	"github.com/strakefs/strake/internal/base/handover"
)

// Issuer is the MDT as a client's rings see it.
type Issuer interface {
	// Permit returns new capabilities for a file, among them that of an object if the file has it. It waits for an MDT that is away.
	Permit(ctx context.Context, file fid.FID, o Object) ([]byte, error)
}

// batch is the capabilities of one answer, all of one mode and age. It never changes.
type batch struct {
	bytes []byte
	came  time.Time
}

// find returns the capability for o that allows one of the modes m, nil if b has none or is nil.
func (b *batch) find(o Object, m Mode) []byte {
	if b == nil || !Allows(b.bytes, m) {
		return nil
	}
	return Find(b.bytes, o)
}

// Ring is the newest capabilities of one file. Safe for concurrent use once File and Issuer are set.
type Ring struct {
	File fid.FID
	// Issuer may be nil: nothing is renewed.
	Issuer Issuer

	newest Slot
}

// Slot is the last capabilities that were shown for one object: the file may have lost the object since. Its zero value has none.
type Slot struct{ read, write atomic.Pointer[batch] }

func (s *Slot) of(m Mode) *atomic.Pointer[batch] {
	if m == Write {
		return &s.write
	}
	return &s.read
}

// Take keeps a copy of the capabilities of an answer, if it has any. The answer may have been cached: one of an earlier key replaces no later one.
func (r *Ring) Take(capabilities []byte) {
	if b := r.last(); b == nil || !isOfEarlierKey(capabilities, b.bytes) {
		r.take(capabilities)
	}
}

func (r *Ring) take(capabilities []byte) *batch {
	if len(capabilities) < Size {
		return nil
	}
	b := &batch{bytes.Clone(capabilities), time.Now()}
	for _, m := range [...]Mode{Read, Write} {
		if Mode(b.bytes[1])&m != 0 {
			r.newest.of(m).Store(b)
		}
	}
	return b
}

// last is the batch that came last, nil for none.
func (r *Ring) last() *batch {
	a, b := r.newest.read.Load(), r.newest.write.Load()
	if a == nil || b != nil && b.came.After(a.came) {
		return b
	}
	return a
}

// Show returns a capability for o that allows one of the modes m, nil if there is none or r is nil. It must not be changed. s is the object's.
func (r *Ring) Show(s *Slot, o Object, m Mode) []byte {
	if r == nil {
		return nil
	}
	if m == Read|Write {
		return r.last().find(o, m)
	}
	b := r.newest.of(m).Load()
	if c := b.find(o, m); c != nil {
		s.of(m).Store(b)
		return c
	}
	return s.of(m).Load().find(o, m)
}

// FreshFor is how long after a reply its capabilities are not worth renewing. Precondition: it has one at least.
func FreshFor(capabilities []byte) time.Duration { return lifetimeOf(capabilities) / 3 }

// Refresh renews capabilities that have had a third of their lifetime, so that no read or write has to wait for that.
func (r *Ring) Refresh(ctx context.Context) error {
	b := r.last()
	if b == nil || time.Since(b.came) < FreshFor(b.bytes) {
		return nil
	}
	capabilities, err := r.Issuer.Permit(ctx, r.File, objectOf(b.bytes))
	r.take(capabilities)
	return err
}

// ErrNone says that the MDT gives no capability for what is wanted.
var ErrNone = status.Errorf(status.Access, "permit: the MDT gives no capability: the file is not open for that, or has other objects by now")

// pauseMax bounds the pause between tries when an OST calls even new capabilities old: it has not heard of the MGS yet.
const pauseMax = time.Second

// Use calls send with a capability for o that allows one of the modes m, or with none where the MDT has never given one. For as long as send
// fails with status.KeyExpired it gets a new one and calls it again. Other errors are send's, the Issuer's, ctx's and ErrNone. r may be nil.
func (r *Ring) Use(ctx context.Context, s *Slot, o Object, m Mode, send func(capability []byte) error) error {
	c := r.Show(s, o, m)
	if r == nil || r.Issuer == nil {
		return send(c)
	}
	for pause := time.Duration(0); ; pause = min(2*pause+time.Millisecond, pauseMax) {
		if c != nil || r.last() == nil {
			if err := send(c); err == nil || status.Of(err) != status.KeyExpired {
				return err
			}
		}
		if err := handover.Await(ctx, time.After(pause)); err != nil {
			return err
		}
		capabilities, err := r.Issuer.Permit(ctx, r.File, o)
		if err != nil {
			return fmt.Errorf("permit: renewing the capabilities of %v: %w", r.File, err)
		}
		b := r.take(capabilities)
		if c = b.find(o, m); c == nil {
			return ErrNone
		}
		if m != Read|Write {
			s.of(m).Store(b)
		}
	}
}
