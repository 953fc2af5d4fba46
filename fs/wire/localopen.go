package wire

// FeatureLocalOpens says that the MDT serves REGISTER_OPENS, and that the client takes EntryReply.local_opens and ReportReply.attrs.
const FeatureLocalOpens Features = 1 << 29

// LocalOpens says whose opens for reading a client may permit by itself. It follows from the client's nodemap.
type LocalOpens uint32

// The values of LocalOpens. A client takes an unknown one for LocalOpensNever.
const (
	// LocalOpensNever is also what an MDT without FeatureLocalOpens states.
	LocalOpensNever LocalOpens = iota
	// LocalOpensSquashed says that the MDT takes the client's root for another user, and all other users as they are.
	LocalOpensSquashed
	// LocalOpensTrusted says that it takes the ids and capabilities of all callers as they are.
	LocalOpensTrusted
)
