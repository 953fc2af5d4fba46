// Package record has the stored forms of a metadata target's name space, and the hash of names.
// It reads and writes no store. Each format is drawn beside its type.
//
// Words (Lustre Operations Manual, "Understanding Lustre Architecture"; man pages path_resolution(7), acl(5), xattr(7)):
//
//   - inode: the record of one FID. section: a part of it that varies in length.
//   - entry (dirent): a name in a directory, and the FID that it leads to.
//   - cookie: an entry's place in its directory: the keyed hash of its name, and an ordinal. run: the entries of one hash.
//   - parent link: a directory and a name that lead to an inode, kept with the inode.
//   - delta: what an operation adds to a directory that parallel operations share: links, entries, times, content stamp.
//   - stamp: the transaction that changed something last, and for which client.
//   - piece: the bytes of a file's component on the MDT that one record holds.
//   - sequence: the FIDs that one client names new inodes from. use: which of them are taken.
//
// Invariant: a cookie never changes while its entry exists.
//
// Invariant: a decoder accepts any bytes, and returns an error that wraps ErrFormat for those it cannot read.
package record
