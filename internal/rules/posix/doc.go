// Package posix has the rules of permission as Linux applies them, and those by which a new inode gets its attributes. They
// are functions over credentials and attributes, and know no store and no request.
//
// The MDT decides by them. Write-back and the client's caches predict that decision by the same functions, and leave it to
// the MDT where they cannot be certain (certain.go).
//
// Words (man pages path_resolution(7), acl(5), xattr(7)):
//
//   - checked: of a caller whose request the client's kernel has permitted (attr.ClaimChecked).
//   - trusted: of a client whose ids the MDT neither maps nor squashes. Only such a client's callers count as checked.
package posix
