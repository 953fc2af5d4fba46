package kernelcache

// BypassReason says why the calls of an open file go past the kernel's page cache.
type BypassReason uint8

// The reasons.
const (
	NotBypassed BypassReason = iota
	// BypassDirect is O_DIRECT, whose reads would otherwise end in the cache where they are short.
	BypassDirect
	// BypassAppend is O_APPEND, whose offset is the client's to find.
	BypassAppend
	// BypassGrowing is for a reader of a file that another client is writing. The cache has zeros behind the end of the last page.
	BypassGrowing
	// BypassWriters is for a writer beside other clients' writers.
	BypassWriters
	// BypassUnseen is for a caller whose thread or system call proc(5) does not show.
	BypassUnseen
	// BypassStream is for a handle that is going to write a stream, which is faster so.
	BypassStream
	// BypassInherited is for a handle of the process that this one has succeeded.
	BypassInherited
	// BypassReasons is their count.
	BypassReasons
)

// Writer is the most that another client can do to a file when it is opened here.
type Writer uint8

// The values of Writer.
const (
	NoWriter Writer = iota
	// IdleWriter has the file open for writing, and can store into mappings. It does not change the size without notice.
	IdleWriter
	ActiveWriter
)
