package param

import "github.com/strakefs/strake/internal/membership"

// protocolVersion is what both sides speak.
const protocolVersion = 1

// Operations.
const (
	opList      = "list"
	opGet       = "get"
	opSet       = "set"
	opPermanent = "permanent"
	opPool      = "pool"
	opTunnel    = "tunnel"
)

// greeting is the server's first line.
type greeting struct {
	Strake int    `json:"strake"`
	Role   string `json:"role"`
	PID    int    `json:"pid"`
	// Worker is the process that does the work, where that is another one than the started one, PID.
	Worker  int    `json:"worker,omitempty"`
	FSName  string `json:"fsname"`
	Version string `json:"version"`
	MGS     bool   `json:"mgs"`
	// Mounts are absolute paths.
	Mounts []string `json:"mounts,omitempty"`
	// Data are absolute paths too.
	Data []string `json:"data,omitempty"`
	// Group is there in a process with an MDT.
	Group *membership.Status `json:"group,omitempty"`

	// Of an answer in the greeting's place.
	End   bool   `json:"end,omitempty"`
	Error string `json:"error,omitempty"`
}

type request struct {
	V         int    `json:"v"`
	Op        string `json:"op"`
	Pattern   string `json:"pattern"`
	Value     string `json:"value,omitempty"`
	Recursive bool   `json:"recursive,omitempty"`
	Scope     Scope  `json:"scope,omitempty"`
	// OSTs are indices.
	OSTs []uint32 `json:"osts,omitempty"`
}

// answer is a line for a node, or the end.
type answer struct {
	Name     string  `json:"name,omitempty"`
	Text     *string `json:"text,omitempty"`
	Folder   bool    `json:"folder,omitempty"`
	Writable bool    `json:"writable,omitempty"`

	Code  uint32 `json:"code,omitempty"`
	Error string `json:"error,omitempty"`

	End   bool `json:"end,omitempty"`
	Nodes int  `json:"nodes,omitempty"`
}
