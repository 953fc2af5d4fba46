// Package changelog keeps a metadata target's changelog and its users. Package fs/changelog has the form of a record.
//
// Words (Lustre Operations Manual, "Lustre Changelogs"):
//
//   - record: what one operation has changed. index: a record's number.
//   - user: a registered reader. It holds records back until it clears them.
//   - mask: the types of records that a user wants.
//   - trimming: removing the records that all users have cleared, and dropping users that hold back too much.
//
// Invariant: a record is in the transaction of its change. Indexes have the order of transnos, and no gap.
//
// Invariant: readers are shown only what is on disk, so no crash takes back a record that somebody has seen.
//
// Log.mu is taken alone. Operations never take it: they use Mask and Append only.
package changelog
