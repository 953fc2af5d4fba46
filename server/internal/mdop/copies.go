package mdop

import (
	"github.com/strakefs/strake/fs/attr"
	"github.com/strakefs/strake/fs/env"
	"github.com/strakefs/strake/fs/fid"
	"github.com/strakefs/strake/server/internal/mdd"
)

// This file starts the operations that read other MDTs' records from copies. Their Prepare methods take no locks.

// Trial returns an operation that reads only copies and changes nothing. Its Prepare and Apply methods return the errors that the
// change would meet, or an mdd.ForeignError for the first record that the copies lack. It needs no End.
func Trial(cred *attr.Cred, copies mdd.Copies) *Op {
	o := new(Op)
	o.Env = env.New()
	o.core = &Core{Options: Options{IsOpen: func(fid.FID) bool { return false }}}
	o.By.Cred = cred
	o.Txn.Bind(mdd.Nowhere(), o.Env)
	o.Txn.Origin = o.By
	o.Txn.Copies = copies
	o.lockedByCaller = true
	return o
}

// BeginDecided starts this MDT's transaction for a change that a Trial has allowed. It checks no permission and no quota limit again.
// Precondition: the records are as the Trial has read them, and stay so.
func (o *Op) BeginDecided(copies mdd.Copies) {
	o.By.Promised = true
	o.Begin()
	o.By.Cred = &attr.Cred{} // Only the checks run as root: Begin has given the caller to the transaction.
	o.Txn.Copies = copies
	o.lockedByCaller = true
}
