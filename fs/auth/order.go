package auth

import (
	"time"

	"github.com/strakefs/strake/fs/rpc"
)

// Verbs of an Order.
const (
	// VerbToken makes a token of Roles, TTL, Root and Name.
	VerbToken = "token"
	// VerbList asks for the nodes.
	VerbList = "list"
	// VerbRevoke revokes the node whose name or number is Name.
	VerbRevoke = "revoke"
	// VerbTokens asks for the tokens that are valid.
	VerbTokens = "tokens"
	// VerbRevokeToken withdraws the token whose ID is Name.
	VerbRevokeToken = "revoke-token"
	// VerbRelease lets another node serve the target Name.
	VerbRelease = "release"
	// VerbKeys asks how far a rotation of the keys is. VerbRotate begins one, and VerbRetire ends it.
	VerbKeys   = "keys"
	VerbRotate = "rotate"
	VerbRetire = "retire"
	// VerbTool asks for a credential with which a tool acts as home for a while. A process without TLS gives none.
	VerbTool = "tool"
)

// Order is what an administrator asks of the authority, over the parameter socket of its process. It never comes over the network.
type Order struct {
	Verb  string        `json:"verb"`
	Name  string        `json:"name,omitempty"`
	Roles rpc.Roles     `json:"roles,omitempty"`
	TTL   time.Duration `json:"ttl,omitempty"`
	Root  bool          `json:"root,omitempty"`
	// Force retires the old keys although nodes or mounts lack the new ones.
	Force bool `json:"force,omitempty"`
	// By names who gives the order. The process that receives it fills this in.
	By string `json:"by,omitempty"`
}

// Outcome answers an Order.
type Outcome struct {
	// Secret is the text of a token, or the PEM of a credential.
	Secret string `json:"secret,omitempty"`
	Nodes  []Node `json:"nodes,omitempty"`
	// Untold are the targets whose servers have not confirmed a revocation or a retirement.
	Untold []string      `json:"untold,omitempty"`
	Tokens []ListedToken `json:"tokens,omitempty"`
	Keys   *KeyStatus    `json:"keys,omitempty"`
}

// KeyStatus says how far a rotation of the keys is.
type KeyStatus struct {
	// Generation is the number of rotations that have begun, and Authority the beginning of that generation's fingerprint.
	Generation uint32 `json:"generation"`
	Authority  string `json:"authority"`
	// Rotating says that the generation before is still trusted.
	Rotating bool `json:"rotating"`
	// Replicas are not known to have stored the new keys, and Nodes have stored no certificate from them.
	Replicas []string `json:"replicas_behind"`
	Nodes    []string `json:"nodes_behind"`
	// Mounts may still need what the old key of capabilities has signed. It is empty unless Rotating.
	Mounts []string `json:"mounts_behind"`
}

// ListedToken is a token without its secret.
type ListedToken struct {
	ID    string `json:"id"`
	Roles string `json:"roles"`
	Root  bool   `json:"root"`
	// Name is that of the only node that may join with it, or empty.
	Name    string    `json:"name,omitempty"`
	Expires time.Time `json:"expires"`
	By      string    `json:"by,omitempty"`
	// Joined are the nodes that have shown it, replicas excepted.
	Joined []string `json:"joined,omitempty"`
}

// TokenID names the token of a Digest for administrators.
func TokenID(digest string) string { return digest[:min(len(digest), 12)] }

// Node is a node as the authority lists it.
type Node struct {
	Name       string `json:"name"`
	ID         string `json:"id"`
	Roles      string `json:"roles"`
	Root       bool   `json:"root"`
	ServerHost bool   `json:"server_host"`
	// State is "valid", "expired" or "revoked".
	State string `json:"state"`
	// Address is the host from which it last asked for a certificate.
	Address string    `json:"address,omitempty"`
	Joined  time.Time `json:"joined,omitzero"`
	Expires time.Time `json:"expires,omitzero"`
	Targets []string  `json:"targets,omitempty"`
	// Replica is a replica's number in its group, and 0 for other nodes. All replicas have HomeID in their certificates.
	Replica uint64 `json:"replica,omitempty"`
}
