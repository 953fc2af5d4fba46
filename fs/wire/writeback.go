package wire

// FeatureWriteBack says that the MDT serves DELEGATE and BATCH.
const FeatureWriteBack Features = 1 << 16

// ChangeKind is the operation of a wirepb.Change.
type ChangeKind uint32

// Kinds of deferred changes.
const (
	ChangeCreate ChangeKind = iota + 1
	ChangeAppend
	ChangeSetattr
	ChangeSetxattr
	ChangeRemovexattr
	ChangeRename
	ChangeUnlink
	// ChangeAccess moves the access time alone.
	ChangeAccess
	// ChangeClose is the close of a file that was open for writing. It is only sent for the changelog.
	ChangeClose
	// ChangeOpen is the open of a file that exists. It is always void, and only sent for the statistics of its job.
	ChangeOpen
)

// Bounds of metadata write-back.
const (
	// BatchChangesMax is the most changes of one BATCH.
	BatchChangesMax = 1024
	// AllowanceInodes and AllowanceBytes are what a client's unacknowledged changes may charge to one owner.
	AllowanceInodes = 4 * BatchChangesMax
	AllowanceBytes  = 8 << 20
	// AllowancesMax bounds the owners, and DelegatedSeqsMax the sequences, of one client.
	AllowancesMax    = 256
	DelegatedSeqsMax = 1024
)

// FeatureBatchCookies says that the client takes BatchReply.cookies, and leaves room for them in the replay of a batch.
const FeatureBatchCookies Features = 1 << 32

// ExclusiveLeasesMax bounds the directories on which one client has exclusive leases.
const ExclusiveLeasesMax = 1024
