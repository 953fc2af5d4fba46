package wire

// Features is what a client or a target knows that versions before it do not, a bit each. Both say so when they connect.
type Features uint64

// FeatureData: the client knows that a file's first bytes can lie on the MDT. Who does not is refused such files: it would read zeros.
const FeatureData Features = 1 << 0

// FeatureRuns: the OST takes scattered writes.
const FeatureRuns Features = 1 << 1

// FeatureChecked: the MDT accepts the permission checks of this client's kernel (attr.ClaimChecked), as the client's nodemap is at this connect.
const FeatureChecked Features = 1 << 2

// FeatureAwaitOST: the client repeats a request that fails with status.NoOST, so the MDT need not hold it while OSTs are away.
const FeatureAwaitOST Features = 1 << 8

// FeatureCloseFlushes: the client writes a file back in close(2), so it closes its handle at the MDT right afterwards.
const FeatureCloseFlushes Features = 1 << 9

// FeatureSums: the client verifies same-host reads against the OST's checksums, and the OST gives them (package near). A client without it
// gets no pass.
const FeatureSums Features = 1 << 10

// FeatureDamaged: the client takes the reply to a LOOKUP that names an inode which cannot be read, so that the name can be removed.
const FeatureDamaged Features = 1 << 12

// FeatureSharing: the client takes blocking ASTs in batches. The MDT serves OPEN_AHEAD, takes conversions and closes with CANCEL, closes a
// cached open with UNLINK and RENAME, and converts DOM locks with opens and reports.
const FeatureSharing Features = 1 << 13

// FeatureFence: the OST stores the epoch that an MDT states in CONNECT, and refuses MDTs of earlier epochs. An MDT sets the bit while it is
// replicated, and so depends on that.
const FeatureFence Features = 1 << 14

// FeatureMirror: the client writes all copies of a mirrored file, and states layout generations to OSTs. The MDT serves FAIL_COPY and MIRROR.
// The OST keeps layout fences and serves the mover.
const FeatureMirror Features = 1 << 15

// FeatureReserve: the server takes FlagReserve.
const FeatureReserve Features = 1 << 17

// FeatureTruncateNotice: the MDT serves ANNOUNCE_TRUNCATE, and the client takes TRUNCATE_NOTICE.
const FeatureTruncateNotice Features = 1 << 18

// FeatureWideDefault: the client knows layout.Default as the built-in default. The files of other clients get layout.FormerDefault, because those
// would list any other layout as an extended attribute.
const FeatureWideDefault Features = 1 << 19

// FeatureFetch: the OST shares holds and serves the verb FETCH of HEAL. An OST that connects to another one sets it too.
const FeatureFetch Features = 1 << 20

// FeatureQueueNotice: the client takes FlagQueued on this bulk connection, so the server may leave it unread for long.
const FeatureQueueNotice Features = 1 << 21

// FeatureOSTSpace: the MDT reports the space and state of the OSTs in STATFS, so a client needs no connection to them for that.
const FeatureOSTSpace Features = 1 << 22

// FeaturePoll: the OST serves StatfsRequest.polls for all OSTs of its server.
const FeaturePoll Features = 1 << 23

// FeatureLimits: the client takes FlagLimited on this connection.
const FeatureLimits Features = 1 << 24

// Has reports whether all of f are known.
func (a Features) Has(f Features) bool { return a&f == f }

// DataMax is how many bytes of data one REPORT_SIZES carries at most, in all its reports: they are in its body, which clients keep for a replay.
const DataMax = 192 << 10

// DataExtentsMax is how many extents of data one REPORT_SIZES carries at most: each may cost the MDT the memory of two blocks.
const DataExtentsMax = 4096

// DataBlock is the unit in which bytes on the MDT take space.
const DataBlock = 4096

// Bounds of one OPEN_AHEAD: its files, and the bytes of all of them.
const (
	AheadFilesMax = 64
	AheadBytesMax = 1 << 20
)

// ClientHandle is set in the handles of opens that a client has chosen, and in no others.
const ClientHandle = 1 << 63

// StatfsOSTsMax is how many OSTs one STATFS lists or polls at most.
const StatfsOSTsMax = 1024
