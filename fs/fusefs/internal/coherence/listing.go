package coherence

import (
	"time"

	"github.com/strakefs/strake/fs/fid"
)

// listingPatience is how long the drop of a listing waits for a locked page.
const listingPatience = time.Second

// DropListing drops the first page of a directory's cached entries, without which no new listing uses the others.
//
// getdents(2) keeps that page locked while it copies, and a fault on its buffer can wait for this mount. The drop then ends after that call.
func (n *Names) DropListing(dir fid.FID) {
	drop := n.startCall(func() error { return n.conn.invalidate(n.Node(dir), 0, 1) })
	if !n.awaitCall(drop, listingPatience) {
		n.fallbacks[fallbackListingLate].Inc()
	}
}
