package server

import (
	"context"

	"github.com/strakefs/strake/fs/status"
	"github.com/strakefs/strake/server/mgs"
)

// formatDocuments is the first on-disk format with documents. The check of an older program takes them for damage.
const formatDocuments = 5

// Documents are texts that the MGS stores for the processes of the replicas, such as the dashboard's accounts.
type Documents struct{ copy mdtCopy }

// Documents returns those of the node, which must host the MGS.
func (n *Node) Documents() Documents { return Documents{mdtCopy{serving: &n.mds, group: n.group}} }

// Read returns a document from this node's own tables, or nil if there is none of that name. A follower's may be outdated. It may
// wait for the disk.
func (d Documents) Read(name string) ([]byte, error) {
	_, at := mdsSpecs()
	if m := d.copy.serving.Load(); m != nil {
		return mgs.ReadDocument(m.dev, at.registry, name)
	}
	if dev := d.copy.group().Device(); dev != nil {
		return mgs.ReadDocument(dev, at.registry, name)
	}
	return nil, status.Errorf(status.Again, "the tables of the MDT are not open here")
}

// Write replaces a document, or removes it if text is nil, and waits until that is on disk. The error has kind WrongTarget if this
// node does not serve the MDT, and Again if it has ceased to meanwhile.
func (d Documents) Write(ctx context.Context, name string, text []byte) error {
	m := d.copy.serving.Load()
	if m == nil || !m.Pass() {
		return errNoMGS
	}
	if m.groupFormat() < formatDocuments {
		return status.Errorf(status.Refused, "this needs every replica to be upgraded and up once: see lctl replica_status")
	}
	err := m.mgs.WriteDocument(ctx, name, text)
	if err != nil && !m.Pass() {
		return errLeaderChanged
	}
	return err
}
