package wire

// FeatureStepDown says that the MDT serves RESUME and states a file's other writers, and that the client takes STEP_DOWN.
const FeatureStepDown Features = 1 << 28

// Writers says what one writer may do to a file, or the most that any of several may. A larger value allows more.
type Writers uint8

// The values of Writers.
const (
	// WritersUnknown is what a peer without FeatureStepDown states.
	WritersUnknown Writers = iota
	// WritersNone: there is no writer, or only one that has closed the file and has yet to report that.
	WritersNone
	// WritersIdle: the file is open for writing, and its size does not change before a RESUME. Stores into mappings go on.
	WritersIdle
	// WritersActive: the file may change at any moment.
	WritersActive
)

// WritersOf decodes a Writers. A value of a later release counts as the one that allows most.
func WritersOf(n uint32) Writers { return Writers(min(n, uint32(WritersActive))) }

// FeatureHandOver says that the MDT takes SizeReport.step_down and ReportSizesRequest.cancels.
const FeatureHandOver Features = 1 << 31
