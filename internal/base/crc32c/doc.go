// Package crc32c computes the checksum that protects file data on the wire and on an OST's disk, and joins the
// checksums of adjacent pieces without reading their bytes again.
//
// A page is the 4 KiB that have one checksum on disk. A block is the 64 KiB that have one in transit.
package crc32c
