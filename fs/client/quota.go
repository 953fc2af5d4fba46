package client

import (
	"bytes"
	"context"
	"encoding/json"

	"github.com/strakefs/strake/fs/mdc"
	"github.com/strakefs/strake/fs/status"
	"github.com/strakefs/strake/fs/virtual"
	"github.com/strakefs/strake/fs/wire/wirepb"
)

// Commands and bits of a QuotactlRequest; wire.proto has their meaning.
const (
	quotaGet        = 1
	quotaList       = 2
	quotaSet        = 3
	quotaGetGrace   = 4
	quotaSetGrace   = 5
	quotaGiveUp     = 6
	quotaGetDefault = 7
	quotaSetDefault = 8

	quotaBlockSoft  = 1
	quotaBlockHard  = 2
	quotaInodeSoft  = 4
	quotaInodeHard  = 8
	quotaBlockGrace = 16
	quotaInodeGrace = 32
)

// Ids of a list that are asked for at once: most answers then fit into a value. One that does not is cut.
const (
	quotaListIDs        = 256
	quotaListTargetsIDs = 32
)

// quota asks the master and appends its answer, of which a value holds as many ids as fit.
func (c *Client) quota(ctx context.Context, who *mdc.Caller, q *virtual.QuotaQuery, dst []byte) ([]byte, error) {
	r := wirepb.QuotactlRequest{Kind: uint32(q.Kind), Id: q.ID, Targets: q.Targets}
	switch q.About {
	case virtual.QuotaOfID:
		r.Cmd = quotaGet
	case virtual.QuotaList:
		r.Cmd, r.Last, r.Limit = quotaList, q.Last, quotaListIDs
		if q.Targets {
			r.Limit = quotaListTargetsIDs
		}
	case virtual.QuotaGrace:
		r.Cmd = quotaGetGrace
	case virtual.QuotaDefault:
		r.Cmd = quotaGetDefault
	}
	var p wirepb.QuotactlReply
	if err := c.mdts.First().MDC.Quotactl(ctx, who, &r, &p); err != nil {
		return dst, err
	}
	a := quotaAnswer(&p)
	if q.About == virtual.QuotaList {
		for n := len(a.Reports); n > 0 && a.Reports[n-1].ID > q.Last; n-- { // the protocol has no last id of 0
			a.Reports, a.More = a.Reports[:n-1], false
		}
	}
	for {
		b, err := json.Marshal(a)
		if err != nil {
			return dst, err
		}
		if len(b) <= virtual.ValueMax {
			return append(dst, b...), nil
		}
		if len(a.Reports) < 2 {
			return dst, status.TooBig
		}
		keep := len(a.Reports) / 2
		a.More, a.Next = true, a.Reports[keep].ID
		a.Reports = a.Reports[:keep]
	}
}

func quotaAnswer(p *wirepb.QuotactlReply) *virtual.QuotaAnswer {
	a := &virtual.QuotaAnswer{More: p.More, Next: p.Next, BlockGrace: p.BlockGrace, InodeGrace: p.InodeGrace}
	for _, r := range p.Reports {
		v := virtual.QuotaReport{ID: r.Id, Bytes: r.Bytes, Inodes: r.Inodes, Missing: r.Missing, Qunit: r.Qunit}
		if l := r.Limits; l != nil {
			v.Limits = virtual.QuotaLimits{BlockSoft: l.BlockSoft, BlockHard: l.BlockHard, InodeSoft: l.InodeSoft, InodeHard: l.InodeHard,
				BlockGrace: l.BlockGrace, InodeGrace: l.InodeGrace, Default: l.IsDefault}
		}
		for _, t := range r.Targets {
			v.Targets = append(v.Targets, virtual.QuotaTarget{Name: string(t.Name), Bytes: t.Bytes, Inodes: t.Inodes,
				GrantedBytes: t.GrantedBytes, GrantedInodes: t.GrantedInodes, Missing: t.Missing})
		}
		a.Reports = append(a.Reports, v)
	}
	return a
}

// setQuota sets limits or grace times at the master; an empty value gives an id's own limits up.
func (c *Client) setQuota(ctx context.Context, who *mdc.Caller, q *virtual.QuotaQuery, value []byte) error {
	r := wirepb.QuotactlRequest{Kind: uint32(q.Kind), Id: q.ID, Limits: &wirepb.QuotaLimits{}}
	switch {
	case q.Targets:
		return status.NotSupport
	case q.About == virtual.QuotaOfID && len(value) == 0:
		r.Cmd, r.Limits = quotaGiveUp, nil
		return c.mdts.First().MDC.Quotactl(ctx, who, &r, &wirepb.QuotactlReply{})
	case q.About == virtual.QuotaOfID:
		r.Cmd = quotaSet
	case q.About == virtual.QuotaGrace:
		r.Cmd = quotaSetGrace
	case q.About == virtual.QuotaDefault:
		r.Cmd = quotaSetDefault
	default:
		return status.NotSupport
	}
	var s virtual.QuotaSetting
	if err := decodeStrictly(value, &s); err != nil {
		return err
	}
	l := r.Limits
	for _, v := range []struct {
		given *uint64
		to    *uint64
		bit   uint32
	}{
		{s.BlockSoft, &l.BlockSoft, quotaBlockSoft}, {s.BlockHard, &l.BlockHard, quotaBlockHard},
		{s.InodeSoft, &l.InodeSoft, quotaInodeSoft}, {s.InodeHard, &l.InodeHard, quotaInodeHard},
	} {
		if v.given != nil {
			*v.to = *v.given
			r.Valid |= v.bit
		}
	}
	for _, v := range []struct {
		given *uint64
		to    *int64
		bit   uint32
	}{{s.BlockGrace, &l.BlockGrace, quotaBlockGrace}, {s.InodeGrace, &l.InodeGrace, quotaInodeGrace}} {
		if v.given != nil {
			if *v.given > 1<<63-1 {
				return status.Errorf(status.Invalid, "client: grace time %d", *v.given)
			}
			*v.to = int64(*v.given)
			r.Valid |= v.bit
		}
	}
	if r.Valid == 0 {
		return status.Errorf(status.Invalid, "client: nothing to set")
	}
	return c.mdts.First().MDC.Quotactl(ctx, who, &r, &wirepb.QuotactlReply{})
}

// decodeStrictly reads a JSON value that an application has set. What it does not know is an error: it would be taken for done.
func decodeStrictly(value []byte, v any) error {
	d := json.NewDecoder(bytes.NewReader(value))
	d.DisallowUnknownFields()
	err := d.Decode(v)
	if err == nil && d.More() {
		err = status.Invalid
	}
	if err != nil {
		return status.Errorf(status.Invalid, "client: %v", err)
	}
	return nil
}
