// Package disks remembers which file system each data directory was on, so that a server can tell a disk that is not mounted from a new
// target.
//
// A record cannot live only on the disk that it describes. Each is a JSON file in the host's state directory, named after a hash of the data
// directory's path. A server with targets on several file systems also keeps all its records in the file "disks" of each data directory,
// for containers and other hosts that lose their state directory.
//
// The anchor of a record is the directory that holds the disk's mount point; on the root file system, the one that holds the data
// directory. If the anchor was deleted, the whole installation was, and the record is void.
//
// Files are replaced by rename, without locks. Writer keeps a disk that hangs from holding up whoever saves a small file there.
package disks
