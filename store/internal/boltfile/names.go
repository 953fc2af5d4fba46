package boltfile

import (
	bolt "go.etcd.io/bbolt"
)

// What the reader of a database has to agree on with its writer.
const (
	// FileName is the database's name in a data directory, by which damage is described.
	FileName = "meta.db"
	// PageBytes is the size of a page.
	PageBytes = 4096
	// MaxKeyBytes and MaxValueBytes bound a record.
	MaxKeyBytes   = bolt.MaxKeySize
	MaxValueBytes = 16 << 20
	// TablePrefix and a table's name are the name of its bucket.
	TablePrefix = "t/"
	// FormatBucket and FormatKey name the one record that never has a checksum.
	FormatBucket = "device"
	FormatKey    = "format"
)
