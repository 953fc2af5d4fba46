package client

import "github.com/strakefs/strake/fs/status"

// ioError gives an error of I/O on an open file the kind that applications expect. Permission is checked at open. A
// server that refuses a lock or a capability later has forgotten that open, because it has evicted this mount: that is
// EIO, whether or not the mount has learned of the eviction yet.
func (in *inode) ioError(err error) error {
	if k := status.Of(err); k != status.Access && k != status.BadHandle {
		return err
	}
	return status.Errorf(status.IO, "client: the servers no longer know that %v is open here: %s", in.fid, err.Error())
}
