package virtual

// Why holds how the mount caches a file or a directory, a Caching as JSON. Reading it asks the file's other writers to step down.
const Why = "strake.why"

// Caching is the value of Why.
type Caching struct {
	Directory bool `json:"directory"`
	// Deferred says that the mount holds the inode for write-back, and serves all calls itself. Nothing else is stated then.
	Deferred bool `json:"deferred"`
	// Attributes says that the mount has the attributes under a lock. For a directory that lock also covers its names.
	Attributes bool `json:"attributes"`
	// AbsentNames counts the names that a directory is known not to have.
	AbsentNames int `json:"absent_names"`

	// Handles counts the opens of a file on this mount, and Uncached those that bypass the kernel's page cache, by their reason.
	Handles  int            `json:"handles"`
	Uncached map[Bypass]int `json:"uncached"`
	// ExclusivePages says that pages are read under write locks, because several mounts could store into mappings of the file.
	ExclusivePages bool `json:"exclusive_pages"`
	// AroundFaults counts the bytes that the kernel has read around page faults at scattered places, since the file is open.
	AroundFaults uint64 `json:"around_faults"`
	// ReadAhead is how many bytes the client reads ahead of one stream at most.
	ReadAhead int64 `json:"read_ahead"`

	// Writers names some of the other clients that have the file open for writing, active ones first. WriterCount counts all of them.
	Writers     []Writer `json:"writers"`
	WriterCount int      `json:"writer_count"`
	// WritersUnknown says that the file may have other writers, which an MDT of an older release does not name.
	WritersUnknown bool `json:"writers_unknown"`
}

// Writer is another client that has a file open for writing.
type Writer struct {
	Client string `json:"client"`
	// Active says that it is writing. An idle writer costs readers nothing.
	Active bool `json:"active"`
}

// Bypass is why an open file bypasses the kernel's page cache.
type Bypass string

// The values of Bypass.
const (
	BypassDirect  Bypass = "direct"
	BypassAppend  Bypass = "append"
	BypassGrowing Bypass = "growing"
	BypassWriters Bypass = "writers"
	BypassUnseen  Bypass = "unseen"
	BypassStream  Bypass = "stream"
	// BypassInherited is for a file that was opened before the client was restarted.
	BypassInherited Bypass = "inherited"
)
