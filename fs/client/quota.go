package client

import (
	"bytes"
	"context"
	"encoding/json"

	"github.com/strakefs/strake/fs/mdc"
	"github.com/strakefs/strake/fs/status"
	"github.com/strakefs/strake/fs/virtual"
	"github.com/strakefs/strake/internal/client/quotactl"
)

// quota asks the master and appends its answer, of which a value holds as many ids as fit.
func (a *adminQueries) quota(ctx context.Context, who *mdc.Caller, q *virtual.QuotaQuery, dst []byte) ([]byte, error) {
	answer, err := quotactl.Get(ctx, a.mdts.First().MDC, who, q)
	if err != nil {
		return dst, err
	}
	for {
		b, err := json.Marshal(answer)
		if err != nil {
			return dst, err
		}
		if len(b) <= virtual.ValueMax {
			return append(dst, b...), nil
		}
		if len(answer.Reports) < 2 {
			return dst, status.TooBig
		}
		keep := len(answer.Reports) / 2
		answer.More, answer.Next = true, answer.Reports[keep].ID
		answer.Reports = answer.Reports[:keep]
	}
}

// setQuota sets limits or grace times at the master; an empty value gives an id's own limits up.
func (a *adminQueries) setQuota(ctx context.Context, who *mdc.Caller, q *virtual.QuotaQuery, value []byte) error {
	if !quotactl.Settable(q) {
		return status.NotSupport
	}
	var setting *virtual.QuotaSetting
	if len(value) > 0 {
		setting = new(virtual.QuotaSetting)
		if err := decodeStrictly(value, setting); err != nil {
			return err
		}
	}
	return quotactl.Set(ctx, a.mdts.First().MDC, who, q, setting)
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
