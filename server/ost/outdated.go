package ost

import (
	"github.com/strakefs/strake/fs/env"
	"github.com/strakefs/strake/fs/ldlm"
	"github.com/strakefs/strake/fs/status"
	"github.com/strakefs/strake/fs/wire/wirepb"
	"github.com/strakefs/strake/server/internal/ofd"
)

// This file is about objects that may have missed writes because the OST was rolled back to an earlier state, and that have no current copy.
// They keep their bytes, and give EIO until they are destroyed or an administrator accepts them (accept.go).

// markOutdated publishes that an object is outdated. One that the directory lacks gets a record, as if its file were lost.
func (o *OST) markOutdated(e *env.Env, m *wirepb.OutdatedObject) error {
	id, err := objectOf(m.GetObject())
	if err != nil {
		return err
	}
	outdated := ofd.Outdated{ID: id, File: fileOf(m.Object), Stripe: m.Object.Stripe, Size: m.Size}
	marked, err := o.ofd.Repairer.MarkOutdated(e, outdated)
	if marked {
		o.locks.Namespace().DropLVB(ldlm.ObjectRes(id))
	}
	return err
}

// registerOutdated enters the parameters outdated and baseline.
func (o *OST) registerOutdated(base string) {
	accept := func(text string) (string, error) {
		if text != "accept" && text != "prefer" {
			return "", status.Errorf(status.Invalid, "%q: the values are accept and prefer", text)
		}
		return text, o.acceptOutdated(text == "prefer")
	}
	const help = "Set to accept, it serves the old contents of objects that a rollback of the OST has left outdated. " +
		"With prefer they also win where it is not known which of two outdated copies is newer."
	o.o.Stats.Command(base+"outdated", help, accept)
	baseline := func() int64 { return int64(o.standing.of(firstGroup).Baseline) }
	o.o.Stats.Func(base+"baseline", "The MDT's transno up to which the data directory has the data of all closed files.", baseline)
}
