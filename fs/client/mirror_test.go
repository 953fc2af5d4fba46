package client

import (
	"testing"

	"github.com/strakefs/strake/fs/fid"
	"github.com/strakefs/strake/fs/mdc"
	"github.com/strakefs/strake/fs/status"
	"github.com/strakefs/strake/fs/virtual"
)

// The client has no MDC here: a request during setxattr, while the kernel holds the inode's lock, would panic.
func TestAChangeOfMirrorsIsOnlyStagedBySetxattr(t *testing.T) {
	c := bareClient(nil, nil)
	name := virtual.MirrorQuery{Verb: virtual.MirrorSet}.Name()
	owner, stranger := new(mdc.Caller), new(mdc.Caller)
	stranger.UID = 5
	for range stagedMax + 1 {
		if err := c.SetVirtual(t.Context(), owner, fid.Root, name, []byte("{}")); err != nil {
			t.Fatal(err)
		}
	}
	if n := len(c.staged.list); n != stagedMax {
		t.Errorf("%d changes are kept", n)
	}
	if _, err := c.GetVirtual(t.Context(), stranger, fid.Root, name, nil); status.Of(err) != status.Again {
		t.Errorf("another user's change: %v", err)
	}
	c.opts.ReadOnly = true
	for _, verb := range []string{virtual.MirrorSet, virtual.MirrorResync} {
		if _, err := c.GetVirtual(t.Context(), owner, fid.Root, virtual.MirrorQuery{Verb: verb}.Name(), nil); status.Of(err) != status.ReadOnly {
			t.Errorf("%s on a read-only mount: %v", verb, err)
		}
	}
}
