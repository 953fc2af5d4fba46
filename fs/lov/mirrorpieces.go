package lov

import (
	"context"
	"errors"

	"github.com/strakefs/strake/fs/osc"
	"github.com/strakefs/strake/fs/status"
	"github.com/strakefs/strake/fs/wire"
)

// This file reads a range in which every copy has a damaged block. All copies are locked at once, so that the bytes
// are still those of one moment.

// lockPiecewise locks the copies that can be read.
func (m *mirror) lockPiecewise(ctx context.Context, a osc.Ask, p *copyPins) error {
	p.piecewise = true
	lock := m.lockReadable
	if m.locksAll(a.Mode, false) {
		lock = m.lockAll
	}
	if err := lock(ctx, a, p); err != nil {
		return err
	}
	lead, ok := m.choose(^p.locked, a.Extent.Start)
	if !ok {
		return m.noCopy()
	}
	p.lead = lead
	return nil
}

// lockReadable leaves out the copies that fail, or keep it waiting while another would not.
func (m *mirror) lockReadable(ctx context.Context, a osc.Ask, p *copyPins) error {
	for i, o := range m.members {
		if !m.candidates(0).has(i) {
			continue
		}
		w := m.awaitRead(ctx, osc.ToRead|osc.Yielding, i, 0)
		err := o.Lock(w, a, &p.pins[i])
		switch abandoned := w.End(); {
		case err == nil:
			p.locked |= 1 << i
		case abandoned && o.Outdated():
			return errLeft
		case !abandoned && !isFaultOfCopy(ctx, err):
			return err
		}
	}
	return nil
}

// readPiecewise halves a range until one copy has each piece.
func (m *mirror) readPiecewise(ctx context.Context, p *copyPins, b []byte, off uint64) (err error) {
	for i, o := range m.members {
		if !(p.locked & m.readable).has(i) {
			continue
		}
		w := m.awaitRead(ctx, osc.ToRead|osc.OnDisk, i, ^p.locked)
		failure := o.Read(w, b, off, p.pins[i].Handle())
		abandoned := w.End()
		switch {
		case abandoned && failure != nil, !m.candidates(0).has(i): // As in onLead.
		case errors.Is(failure, status.IO):
			err = failure
		default:
			return failure
		}
	}
	if err == nil { // No locked copy is usable any more.
		return &otherCopy{}
	}
	first, last := off/wire.SumPage, (off+uint64(len(b))-1)/wire.SumPage
	if first == last {
		return err
	}
	half := (first+last+1)/2*wire.SumPage - off
	if err := m.readPiecewise(ctx, p, b[:half], off); err != nil {
		return err
	}
	return m.readPiecewise(ctx, p, b[half:], off+half)
}
