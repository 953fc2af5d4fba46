package authority

import (
	"cmp"
	"context"
	"fmt"
	"time"
)

const keyLifetime = Prefix + "l"

// lifetime is that of new certificates: this server's option, or else what an earlier leader has stored.
func (a *Authority) lifetime() time.Duration {
	return cmp.Or(a.o.Lifetime, time.Duration(a.storedLifetime.Load()), defaultLifetime)
}

// StoreLifetime stores Options.Lifetime for leaders that have none; 0 removes it. It waits for the disk.
func (a *Authority) StoreLifetime(ctx context.Context) error {
	return a.change(ctx, func(time.Time) (edits, error) {
		switch a.o.Lifetime {
		case time.Duration(a.storedLifetime.Load()):
			return nil, nil
		case 0:
			return edits{keyLifetime: nil}, nil
		}
		return edits{keyLifetime: []byte(a.o.Lifetime.String())}, nil
	})
}

// parseLifetime returns 0 for a record that is removed.
func parseLifetime(v []byte) (time.Duration, error) {
	if v == nil {
		return 0, nil
	}
	d, err := time.ParseDuration(string(v))
	if err != nil || d <= 0 {
		return 0, fmt.Errorf("%.20q is no lifetime of certificates", v)
	}
	return d, nil
}
