package ost

import (
	"context"

	"github.com/strakefs/strake/server/internal/scrub"
	"github.com/strakefs/strake/store"
)

// Scrub is the OST as its scrubber sees it.
func (o *OST) Scrub() scrub.Target { return scrubSource{o} }

// ScrubTable is the table of scrub.Spec.
func (o *OST) ScrubTable() store.Table { return tableScrub }

type scrubSource struct{ o *OST }

func (s scrubSource) Ledger() *scrub.Ledger { return s.o.ledger }

// Verify has nothing to read while objects have no checksums.
func (s scrubSource) Verify(context.Context, []byte) ([]byte, int64, error) { return nil, 0, nil }

func (s scrubSource) VerifyBytes() int64 { return 0 }

func (s scrubSource) Recheck(context.Context, scrub.Entry) (bool, error) { return true, nil }
