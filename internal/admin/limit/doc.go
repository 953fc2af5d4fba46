// Package limit has the rules by which an administrator caps the requests and the bandwidth of a user, a group, a job or a nodemap.
// Targets apply them with server/internal/throttle.
//
// A rule is stored as a permanent parameter, which no process has in its tree:
//
//	limit.NAME=ops=100 bandwidth=10485760 uid=1000
//
// Rates are per second, and one that is not limited is left out. The selector comes last, and its value is the rest of the text. So a job's
// pattern may have blanks. Servers that know no limits keep these parameters and ignore them.
//
// Invariant: Parse returns only rules that pass Check, and for those it is the inverse of Rule.Setting.
package limit
