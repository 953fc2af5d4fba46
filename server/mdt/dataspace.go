package mdt

import (
	"fmt"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"time"

	"github.com/strakefs/strake/fs/attr"
	"github.com/strakefs/strake/fs/layout"
	"github.com/strakefs/strake/fs/stats"
	"github.com/strakefs/strake/internal/base/units"
	"github.com/strakefs/strake/server/internal/mdd/record"
	"github.com/strakefs/strake/server/quota"
)

// dataPolicy says how much of new files the MDT keeps.
type dataPolicy struct {
	// stripeBytes is the parameter dom_stripesize, thresholdBytes dom_threshold_free_mb.
	stripeBytes, thresholdBytes atomic.Uint64
	// availBytes is what the device had left at lookedAt, in nanoseconds since the epoch.
	availBytes atomic.Uint64
	lookedAt   atomic.Int64
	// databaseBytes is what its records took then.
	databaseBytes atomic.Uint64
	// defaultMiB is the default of dom_threshold_free_mb.
	defaultMiB uint64
}

const (
	// thresholdMax bounds the space that is kept for names unless somebody says otherwise: a tenth of the device.
	thresholdMax = 4 << 30
	// namesMargin is kept for names besides half of the space. It makes up for the reserve, so that a device of 1 GiB has room for a million.
	namesMargin = 480 << 20
	// spaceAge is how old may be what is known of the device's space.
	spaceAge = 100 * time.Millisecond
)

// startDataPolicy sets the defaults and enters the parameters, under the field's names.
func (h *Handler) startDataPolicy() error {
	s, err := h.dev.Statfs()
	if err != nil {
		return err
	}
	p := &h.policy
	p.stripeBytes.Store(layout.MaxOnMDT)
	p.thresholdBytes.Store(min(s.Total/10, thresholdMax))
	p.defaultMiB = p.thresholdBytes.Load() >> 20
	p.availBytes.Store(s.Avail)
	p.databaseBytes.Store(s.Database)
	r, base := h.registry, "lod."+stats.Element(h.o.Name)+"-mdtlov."
	r.Param(base+"dom_stripesize", "The most bytes of a new file that stay on the MDT: a multiple of 64K up to 1M; 0: none.",
		func() string { return strconv.FormatUint(p.stripeBytes.Load(), 10) }, func(text string) error {
			defer h.delegations.termsChanged()
			return p.setStripe(text)
		})
	r.Param(base+"dom_threshold_free_mb", "Free space of the MDT, in MiB, below which new files keep no bytes on it. By default they also keep none once it is half full.",
		func() string { return strconv.FormatUint(p.thresholdBytes.Load()>>20, 10) }, func(text string) error {
			n, err := strconv.ParseUint(strings.TrimSpace(text), 10, 40)
			if err != nil {
				return fmt.Errorf("mdt: dom_threshold_free_mb is a number of MiB, not %q", text)
			}
			p.thresholdBytes.Store(n << 20)
			return nil
		})
	return nil
}

func (p *dataPolicy) setStripe(text string) error {
	n, err := units.Size(text, 1)
	if err != nil || n > layout.MaxOnMDT || n%layout.MinStripeSize != 0 {
		return fmt.Errorf("mdt: dom_stripesize is a multiple of 64K from 0 to 1M, not %q", text)
	}
	p.stripeBytes.Store(n)
	return nil
}

// short reports whether what is left of the device is kept for names.
func (h *Handler) short(now attr.Time) bool {
	p, ns := &h.policy, now.Sec*1e9+int64(now.Nsec)
	if at := p.lookedAt.Load(); time.Duration(ns-at).Abs() >= spaceAge && p.lookedAt.CompareAndSwap(at, ns) {
		if s, err := h.dev.Statfs(); err == nil { // A device that fails says so to who writes.
			p.availBytes.Store(s.Avail)
			p.databaseBytes.Store(s.Database)
		}
	}
	return p.availBytes.Load() <= p.thresholdBytes.Load()
}

// halfFull reports whether a database has used half of the space that it can have. What others store on its disk does not count as its own.
func halfFull(database, avail uint64) bool { return avail <= database+min(3*database, namesMargin) }

// namesOnly reports whether new files keep no bytes on the MDT for lack of space. An administrator's threshold replaces the rule of the half.
func (h *Handler) namesOnly(now attr.Time) bool {
	p := &h.policy
	return h.short(now) || p.thresholdBytes.Load()>>20 == p.defaultMiB && halfFull(p.databaseBytes.Load(), p.availBytes.Load())
}

// NamesOnly reports whether the MDT keeps its remaining space for names, although new files would store bytes there.
func (h *Handler) NamesOnly() bool {
	return h.policy.stripeBytes.Load() > 0 && h.namesOnly(attr.TimeOf(h.o.Clock()))
}

// hasLimit reports whether a limit of space holds for an account.
func (h *Handler) hasLimit(a *quota.Account) bool { return a.Held.Load() && h.limited.Has(a.ID.Kind) }

// mayGather reports whether writers may gather what they write to n's component, which ends at end. Under a limit they may while it is far,
// and what the component can still take is set aside until the last of them is done, or it is recalled.
func (q *request) mayGather(n *record.Inode, end int64) bool {
	may := !q.h.short(q.op.By.Now)
	if q.h.ns.Accounting.Off() {
		return may
	}
	a := q.op.Txn.Charges.Accounts(n)
	if !slices.ContainsFunc(a.Of[:], q.h.hasLimit) {
		return may
	}
	rest := end - n.Space()
	may = may && q.h.opens.isWriter(n.FID, q.xs)
	for _, account := range a.Of {
		may = may && (!q.h.hasLimit(account) || q.h.o.Limits.Far(account, rest))
	}
	return q.h.opens.reserve(n.FID, a, rest, may) && may
}
