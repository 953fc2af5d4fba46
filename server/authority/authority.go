package authority

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/strakefs/strake/fs/auth"
	"github.com/strakefs/strake/fs/env"
	"github.com/strakefs/strake/fs/rpc"
	"github.com/strakefs/strake/fs/stats"
	"github.com/strakefs/strake/fs/status"
	"github.com/strakefs/strake/server/target"
	"github.com/strakefs/strake/store"
)

// Prefix begins every key of this package.
const Prefix = "A"

const (
	keySigner   = Prefix + "k"
	prefixToken = Prefix + "t"
	prefixNode  = Prefix + "n"
)

const (
	defaultLifetime = 90 * 24 * time.Hour
	// forgetAfter is how long a node whose certificate has expired can come back without a token.
	forgetAfter = 365 * 24 * time.Hour
	// recordsMax bounds the tokens, and the nodes: all are in memory.
	recordsMax = 1 << 16
	// revokedMax bounds the revoked nodes: each takes 8 bytes of the configuration, which has to fit a frame.
	revokedMax = 4096
)

// Options of an authority.
type Options struct {
	FSName string
	KV     store.KV
	Table  store.Table
	// Name is that of home; empty: one is made of the host's.
	Name string
	// Replicas gives the names of home's replicas, and must not wait. It may be nil.
	Replicas func() []string
	// Lifetime is that of certificates; 0 is the stored one, or 90 days.
	Lifetime time.Duration
	// ServerAt reports whether a target is registered at an address.
	ServerAt func(netip.Addr) bool
	Now      func() time.Time
	Log      *slog.Logger
	// Stats gets an event for each node that joins. It may be nil.
	Stats *stats.Registry
}

// Authority implements auth.Desk.
type Authority struct {
	o      Options
	signer atomic.Pointer[auth.Signer] // replaced under mu

	storedLifetime atomic.Int64 // a time.Duration; 0 for none

	mu      sync.Mutex
	tokens  map[string]*token // by digest; guarded by mu
	nodes   map[uint64]*node  // replaced, never changed; guarded by mu
	revoked []uint64          // replaced whole; guarded by mu
	// formerKeys are those of capabilities, the oldest first. It is replaced whole; guarded by mu
	formerKeys []formerKey
}

// token is what a token allows.
type token struct {
	Roles   rpc.Roles `json:"roles"`
	Root    bool      `json:"root,omitempty"`
	Name    string    `json:"name,omitempty"`
	Expires time.Time `json:"expires"`
	By      string    `json:"by,omitempty"` // who made it
	// Generation is that of the authority which the token names. A node would not take a later one for home.
	Generation uint32 `json:"generation,omitempty"`
}

func (a *Authority) isValid(t *token, now time.Time) bool {
	return !now.After(t.Expires) && t.Generation == a.Stage().Generation()
}

// node is one that has joined.
type node struct {
	ID         uint64    `json:"id,string"`
	Name       string    `json:"name"`
	Roles      rpc.Roles `json:"roles"`
	Root       bool      `json:"root,omitempty"`
	ServerHost bool      `json:"server_host,omitempty"`
	Address    string    `json:"address,omitempty"`
	Joined     time.Time `json:"joined"`
	// Issued is when its newest certificate was made; Expires is when none is valid any more.
	Issued  time.Time `json:"issued"`
	Expires time.Time `json:"expires"`
	Revoked bool      `json:"revoked,omitempty"`
	// Key is the public key of the newest certificate, by which a petition is known that comes again.
	Key []byte `json:"key,omitempty"`
	// Generation is that of the newest certificate. OlderKeys are the public keys of others, the oldest first.
	Generation uint32     `json:"generation,omitempty"`
	OlderKeys  []olderKey `json:"older_keys,omitempty"`
	// Unstored says that the node has yet to confirm that it has stored a certificate of Generation.
	Unstored bool `json:"unstored,omitempty"`
	// Tokens are the digests of those that it has shown and that may be valid still.
	Tokens []string `json:"tokens,omitempty"`
}

// Open reads the authority, or makes it at the first start. It waits for the disk.
func Open(ctx context.Context, o Options) (*Authority, error) {
	o.Name = cmp.Or(o.Name, DefaultHomeName())
	a := &Authority{o: o, tokens: map[string]*token{}, nodes: map[uint64]*node{}}
	var bad error
	err := o.KV.Scan(env.New(), o.Table, []byte(Prefix), []byte{Prefix[0] + 1}, func(k, v []byte) bool {
		bad = a.load(string(k), v)
		return bad == nil
	})
	if err = errors.Join(err, bad); err != nil {
		return nil, fmt.Errorf("the file system's authority: %w (restore the MDT from a backup)", err)
	}
	a.listRevokedLocked()
	if a.signer.Load() != nil {
		return a, nil
	}
	first, err := auth.NewSigner(o.FSName, o.Now())
	if err != nil {
		return nil, err
	}
	return a, a.change(ctx, func(time.Time) (edits, error) { return edits{keySigner: first.Bytes()}, nil })
}

// load takes a record into memory; a nil value takes it out.
func (a *Authority) load(key string, v []byte) (err error) {
	digest, isToken := strings.CutPrefix(key, prefixToken)
	number, isNode := strings.CutPrefix(key, prefixNode)
	switch {
	case key == keySigner:
		s, err := auth.ParseSigner(v)
		a.signer.Store(s)
		return err
	case key == keyFormerKeys:
		a.formerKeys = nil
		err = json.Unmarshal(v, &a.formerKeys)
	case key == keyLifetime:
		d, err := parseLifetime(v)
		a.storedLifetime.Store(int64(d))
		return err
	case isToken && v == nil:
		delete(a.tokens, digest)
	case isToken:
		a.tokens[digest] = new(token)
		err = json.Unmarshal(v, a.tokens[digest])
	case isNode && v == nil:
		delete(a.nodes, parseID(number))
	case isNode:
		n := new(node)
		err = json.Unmarshal(v, n)
		a.nodes[n.ID] = n
	}
	return err
}

// Describe says what a record whose key has Prefix holds, without secrets, also when it is damaged.
func Describe(k, v []byte) (what, text string) {
	switch key := string(k); {
	case key == keyLifetime && Verify(k, v) == nil:
		return "certificate lifetime", string(v)
	case key == keyFormerKeys && Verify(k, v) == nil:
		return "former keys of capabilities", "keys not shown"
	case strings.HasPrefix(key, prefixToken) && json.Valid(v):
		return "token", string(v)
	case strings.HasPrefix(key, prefixNode) && json.Valid(v):
		return "node", string(v)
	}
	if s, err := auth.ParseSigner(v); err == nil {
		return "authority", s.Pin().String() + ", key not shown"
	}
	return "authority", "damaged, not shown"
}

// edits are records by key; nil removes one.
type edits map[string][]byte

func encode(record any) []byte {
	b, err := json.Marshal(record)
	if err != nil {
		panic(err) // numbers, texts, and times before the year 10000
	}
	return b
}

func (n *node) key() string { return prefixNode + auth.FormatID(n.ID) }

// change is publish that waits for the disk.
func (a *Authority) change(ctx context.Context, decide func(now time.Time) (edits, error)) error {
	n, err := a.publish(decide)
	if err != nil {
		return err
	}
	return a.o.KV.WaitCommitted(ctx, n)
}

// publish runs decide under mu, and makes its edits in one transaction, with the removal of what is too old to matter.
func (a *Authority) publish(decide func(now time.Time) (edits, error)) (store.Transno, error) {
	a.mu.Lock()
	defer a.mu.Unlock()
	now := a.o.Now().UTC()
	list, err := decide(now)
	if err != nil || len(list) == 0 {
		return 0, err
	}
	a.sweepLocked(list, now)
	tx := a.o.KV.Begin(env.New())
	for k, v := range list {
		if v == nil {
			tx.Delete(a.o.Table, []byte(k))
		} else {
			tx.Put(a.o.Table, []byte(k), v)
		}
	}
	n, err := target.Publish(a.o.KV, tx)
	if err != nil {
		return 0, fmt.Errorf("authority: %w", err)
	}
	for k, v := range list {
		err = errors.Join(err, a.load(k, v))
	}
	a.listRevokedLocked()
	return n, err
}

// sweepMax keeps a transaction small; the next one removes more.
const sweepMax = 64

func (a *Authority) sweepLocked(list edits, now time.Time) {
	for digest, t := range a.tokens {
		if now.After(t.Expires) && len(list) < sweepMax {
			list[prefixToken+digest] = nil
		}
	}
	// Revocations go only when room is short: a clock that was wrong for a moment must not undo them.
	short := len(a.revoked) > revokedMax/2
	for _, n := range a.nodes {
		old := n.Revoked && short && now.After(n.Expires) || !n.Revoked && now.Sub(n.Expires) > forgetAfter
		if old && len(list) < sweepMax && list[n.key()] == nil {
			list[n.key()] = nil
		}
	}
}

func (a *Authority) listRevokedLocked() {
	a.revoked = nil
	for id, n := range a.nodes {
		if n.Revoked {
			a.revoked = append(a.revoked, id)
		}
	}
}

// Revoked are the numbers of the revoked nodes, in no order. The slice must not be changed.
func (a *Authority) Revoked() []uint64 {
	a.mu.Lock()
	defer a.mu.Unlock()
	return a.revoked
}

// Home makes a credential of home that lasts for life, or as long as all others if that is 0.
func (a *Authority) Home(life time.Duration) (*auth.Credential, error) {
	now := a.o.Now()
	return a.signer.Load().Issue(auth.Certificate{Identity: home(a.o.Name).identity(), Issued: now, Expires: now.Add(cmp.Or(life, a.lifetime()))})
}

func home(name string) *node {
	return &node{ID: auth.HomeID, Name: name, Roles: rpc.RoleAny, Root: true, ServerHost: true}
}

func (n *node) identity() rpc.Identity {
	return rpc.Identity{Proof: rpc.Certified, Node: n.Name, ID: n.ID, Roles: n.Roles, Root: n.Root, ServerHost: n.ServerHost}
}

// NewToken makes the token of an order and returns its text. It waits for the disk.
func (a *Authority) NewToken(ctx context.Context, q *auth.Order) (string, error) {
	if q.Roles == 0 || q.Roles&^rpc.RoleAny != 0 || q.TTL <= 0 {
		return "", status.Errorf(status.Invalid, "a token needs a role, and a time to live of more than 0")
	}
	made := auth.NewToken(a.signer.Load().Pin())
	err := a.change(ctx, func(now time.Time) (edits, error) {
		generation := a.Stage().Generation()
		if generation > 0 {
			made.Authority = a.signer.Load().Fingerprint()
		}
		valid := 0
		for _, t := range a.tokens {
			if !now.After(t.Expires) {
				valid++
			}
		}
		if valid >= recordsMax {
			return nil, status.Errorf(status.NoSpace, "%d tokens are valid, the most there can be: wait until some expire", valid)
		}
		if replaces := q.Roles&rpc.RoleMDS != 0 && q.Name != a.o.Name && slices.Contains(a.replicaNames(), q.Name); q.Name != "" && !replaces {
			if err := a.checkNameLocked(q.Name); err != nil {
				return nil, err
			}
		}
		t := token{Roles: q.Roles, Root: q.Root, Name: q.Name, Expires: now.Add(q.TTL), By: q.By, Generation: generation}
		return edits{prefixToken + auth.Digest(made.Secret[:]): encode(t)}, nil
	})
	if err != nil {
		return "", err
	}
	a.o.Log.Info("token made", "roles", q.Roles.String(), "root", q.Root, "name", q.Name, "ttl", q.TTL.String())
	return made.Text(), nil
}
