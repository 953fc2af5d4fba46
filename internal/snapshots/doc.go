// Package snapshots has the plain values by which tools and servers speak of snapshots: names, commands, the status, the
// schedule and its decisions, and the pages of a diff. It does no I/O.
package snapshots
