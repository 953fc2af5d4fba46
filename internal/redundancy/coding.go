package redundancy

import (
	"fmt"

	"github.com/strakefs/strake/internal/base/phrase"
)

// Coding is the state of erasure coding. It is zero while nothing uses it.
type Coding struct {
	// Default is the parameter default_ec, such as 4+2, and empty for none. DefaultMirrors is what files get by it until they are coded, and
	// DefaultDomains the failure domains that it needs.
	Default        string `json:"default,omitempty"`
	DefaultMirrors int    `json:"default_mirrors,omitempty"`
	DefaultDomains int    `json:"default_domains,omitempty"`
	// CodedFiles have a coded component. SavedBytes is how much less these take than their mirrors did.
	CodedFiles uint64 `json:"coded_files"`
	SavedBytes uint64 `json:"saved_bytes"`
	// WaitingFiles are the backlog: they have a component that is to be coded, and is still mirrored.
	WaitingFiles uint64 `json:"waiting_files"`
	// Unfit are the codes and pools whose files stay mirrored, because there are too few failure domains.
	Unfit []UnfitCode `json:"unfit,omitempty"`
	// Paused says that a client is connected which could not write coded files, so that none is coded unless a user asks.
	Paused bool `json:"paused,omitempty"`
	// Hurried says that files are coded before ec_delay has passed, because space is short.
	Hurried bool `json:"hurried,omitempty"`
	// HeldFiles are due, and stay mirrored because a snapshot has older bytes of them. The count ends at 4096. Held names the first few.
	HeldFiles uint64   `json:"held_files,omitempty"`
	Held      []string `json:"held,omitempty"`
	// Thaws are the files whose writers wait for coded components to become mirrors.
	Thaws []Thaw `json:"thaws,omitempty"`
	// MismatchFiles have parity that does not fit their data. Mismatches names the first few, by path or else by FID.
	MismatchFiles uint64   `json:"mismatch_files,omitempty"`
	Mismatches    []string `json:"mismatches,omitempty"`
}

// InUse reports whether the default or any file with objects has a code.
func (c *Coding) InUse() bool { return c.Default != "" || c.CodedFiles+c.WaitingFiles > 0 }

// CodeWarning says what follows from a default code that needs so many failure domains. It is empty if there are enough.
func (s *Status) CodeWarning(code string, domains int) string {
	if s.FailureDomains >= domains {
		return ""
	}
	return fmt.Sprintf("%s needs %d failure domains, and %s an OST that is up and takes new objects. Files stay mirrored until there are enough.",
		code, domains, phrase.Count(s.FailureDomains, "has", "have"))
}

// UnfitCode counts the waiting files of one code and pool, which is empty for all OSTs.
type UnfitCode struct {
	Code  string `json:"code"`
	Pool  string `json:"pool,omitempty"`
	Files uint64 `json:"files"`
	// Needs is how many failure domains the code needs, and Has how many have an OST that is up and takes objects.
	Needs int `json:"needs_domains"`
	Has   int `json:"has_domains"`
}

// Thaw is one file that is being thawed. File is its path, or else its FID.
type Thaw struct {
	File      string `json:"file"`
	BytesDone uint64 `json:"bytes_done"`
	BytesLeft uint64 `json:"bytes_left"`
	Seconds   int64  `json:"seconds"`
}
