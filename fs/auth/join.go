package auth

import (
	"context"
	"crypto/ed25519"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"time"

	"golang.org/x/sync/semaphore"

	"github.com/strakefs/strake/fs/rpc"
	"github.com/strakefs/strake/fs/status"
	"github.com/strakefs/strake/internal/takeover"
)

// FileName is that of a server's credential, in each of its data folders.
const FileName = "node.pem"

// Options say how a node gets its credential.
type Options struct {
	FSName string
	MGS    []string
	// Roles are those that the node needs. Name may be empty.
	Roles rpc.Roles
	Name  string
	// Token is a token's text, TokenFile a file that holds one if it exists. Both may be empty.
	Token, TokenFile string
	// Data are a server's data folders. A node without any keeps its credentials in Dir, one for each authority and Name.
	Data []string
	Dir  string
	// Sound, if set, takes the place of Data once the server runs: it returns the data folders that can be written now.
	Sound func() []string
	// NextKeyFile keeps the key of a certificate that was asked for until that is stored. It may be empty.
	NextKeyFile string
	// Inherited, if set, is the credential of the worker that this one succeeds. Token, TokenFile and Dir are not used then.
	Inherited *takeover.Credential
	// Hold, if set, gets the credential for a successor: at the start, and whenever it is renewed or stored.
	Hold func(takeover.Credential)
	// Timeout is how long a node that has no credential waits for the MGS.
	Timeout time.Duration
	Log     *slog.Logger
}

// Outside is the error of a node that has no certificate, and will get none by trying again.
type Outside struct{ error }

// ExitCode is the status that the process ends with.
func (Outside) ExitCode() int { return 3 }

// Unwrap gives the cause.
func (e Outside) Unwrap() error { return e.error }

const (
	// silentTime is how long the MGS is waited for by a node that may do without it.
	silentTime = 3 * time.Second
	retryTime  = 200 * time.Millisecond
)

// Join gives g the credential that the node has kept, or gets one with the token. Only a renewal is written to a data folder: see Keeper.Save.
func Join(ctx context.Context, g *Guard, o Options) (*Keeper, error) {
	k := &Keeper{o: o, guard: g, learned: make(chan struct{}, 1)}
	k.renewing = semaphore.NewWeighted(1)
	k.SetMGS(o.MGS)
	k.renew = k.askForRenewal
	if o.Inherited != nil {
		if err := k.inherit(o.Inherited); err != nil {
			return nil, err
		}
		return k, nil
	}
	token, err := o.token()
	if err != nil {
		return nil, err
	}
	path, err := o.place(ctx, token)
	if err != nil {
		return nil, err
	}
	if token != nil && len(o.Data) == 0 {
		unlock, err := lock(ctx, path)
		if err != nil {
			return nil, fmt.Errorf("folder for certificates: %w: give another with --cert-dir", err)
		}
		defer unlock()
	}
	kept, err := load(path, o.Log)
	if err != nil {
		return nil, err
	}
	switch {
	case kept == nil && token == nil:
		return nil, o.outside("")
	case kept != nil && token != nil && kept.Pin() != token.Pin:
		return nil, Outside{fmt.Errorf("the token is of another file system than the certificate %s: leave the token out, or remove that file", path)}
	}
	if kept != nil {
		kept = o.newestOf(kept)
		k.replicas.Store(&kept.replicas)
	}
	c, err := k.obtain(ctx, kept, token)
	if err != nil {
		return nil, err
	}
	if c.Roles&o.Roles != o.Roles {
		return nil, Outside{fmt.Errorf("the certificate %s is for role %v: give a token of strake token create --role %v", path, c.Roles, o.Roles)}
	}
	k.path = path
	if len(o.Data) == 0 {
		c.mgs = o.MGS
	}
	g.SetCredential(c)
	if len(o.Data) == 0 {
		if err := k.Save(); err != nil && c != kept { // One that was kept may lie where nothing can be written.
			return nil, err
		}
	} else if kept != nil && kept.ID == c.ID {
		_ = k.Save() // The authority now refuses the expired one. SaveFirst tries again.
	}
	if c == kept || len(o.Data) == 0 {
		k.saved.Store(c)
	}
	k.hold()
	g.keeper.Store(k)
	return k, nil
}

// askForRenewal gets the next credential of the same node.
func (k *Keeper) askForRenewal(ctx context.Context) (*Credential, error) {
	own := k.guard.Credential()
	// Another process that shares the file may have renewed. After a rotation the authority may know the node by that key alone.
	if len(k.o.Data) == 0 {
		if kept, _ := load(k.path, k.o.Log); kept != nil && kept.ID == own.ID && kept.Pin() == own.Pin() && kept.newerThan(own) {
			own = kept
		}
	}
	return k.petition(ctx, own, nil, k.nextKey())
}

func (o *Options) outside(more string) error {
	if o.TokenFile != "" {
		more += " (there is no " + o.TokenFile + ")"
	}
	return Outside{fmt.Errorf("no certificate and no token%s: run strake token create --role %v on the first MDS, and give what it prints with --token "+
		"(to mount(8): -o token=); where the servers run with --insecure, give that", more, o.Roles)}
}

// token is the one that the node was given, or nil.
func (o *Options) token() (*Token, error) {
	text := o.Token
	if text == "" {
		f, err := os.Open(o.TokenFile)
		if errors.Is(err, os.ErrNotExist) { // It may be removed once the node has joined.
			return nil, nil
		}
		if err != nil {
			return nil, fmt.Errorf("--token-file: %w", err)
		}
		defer f.Close()
		if info, err := f.Stat(); err == nil && info.Mode().Perm()&0o004 != 0 {
			o.Log.Warn("every user can read the token, and join with it until it expires: chmod 600", "file", o.TokenFile)
		}
		b, err := io.ReadAll(io.LimitReader(f, fileMax))
		if err != nil {
			return nil, fmt.Errorf("--token-file: %w", err)
		}
		text = string(b)
	}
	t, err := ParseToken(text)
	if err != nil {
		return nil, Outside{err}
	}
	return &t, nil
}

// place is the file in which the node's credential is, or will be.
func (o *Options) place(ctx context.Context, token *Token) (string, error) {
	for _, dir := range o.Data {
		if _, err := os.Lstat(filepath.Join(dir, FileName)); err == nil {
			return filepath.Join(dir, FileName), nil
		}
	}
	switch {
	case len(o.Data) > 0:
		return filepath.Join(o.Data[0], FileName), nil
	case token != nil:
		return filepath.Join(o.Dir, o.fileName(token.Pin.String())), nil
	}
	return o.choose(ctx)
}

// fileName is that of a client's credential.
func (o *Options) fileName(pin string) string {
	return strings.TrimSuffix(o.FSName+"."+pin+"."+o.Name, ".") + ".pem"
}

// choose finds a client's credential among those of all file systems of one name: that of the authority which answers at the MGS's address, or,
// while none does, the newest that was used with this address. The credential of a replicated file system is also taken if an unknown
// authority answers: that replica may have lost its disk.
func (o *Options) choose(ctx context.Context) (string, error) {
	files, err := os.ReadDir(o.Dir)
	if err != nil && !errors.Is(err, os.ErrNotExist) {
		return "", o.outside(" (" + err.Error() + ")")
	}
	pattern := o.fileName(strings.Repeat("?", len(Pin{}.String())))
	files = slices.DeleteFunc(files, func(f os.DirEntry) bool {
		ok, _ := filepath.Match(pattern, f.Name()) // Names of file systems and nodes make no bad pattern.
		return !ok
	})
	if len(files) == 0 {
		return "", o.noCredential(ctx)
	}
	unknown := false
	for _, addr := range o.MGS {
		short, cancel := context.WithTimeout(ctx, silentTime/time.Duration(len(o.MGS)))
		pin, err := Probe(short, addr)
		cancel()
		if name := o.fileName(pin.String()); err == nil && slices.ContainsFunc(files, func(f os.DirEntry) bool { return f.Name() == name }) {
			return filepath.Join(o.Dir, name), nil
		}
		unknown = unknown || err == nil
	}
	found, newest := "", time.Time{}
	for _, f := range files {
		path := filepath.Join(o.Dir, f.Name())
		c, _ := load(path, o.Log) // It may be another file system's.
		if c == nil || unknown && len(c.replicas) == 0 {
			continue
		}
		if c.Issued.After(newest) && slices.ContainsFunc(o.MGS, func(a string) bool { return slices.Contains(c.mgs, a) || slices.Contains(c.replicas, a) }) {
			found, newest = path, c.Issued
		}
	}
	if found == "" && unknown {
		return "", o.noCredential(ctx)
	}
	if found == "" {
		return "", o.outside(" for the MGS at " + strings.Join(o.MGS, ",") + ", which does not answer over TLS")
	}
	return found, nil
}

// noCredential is the error of a client that has no credential for FSName. If that name is mistyped, a token would not help.
// Nothing proves the name that a server gives here, so it only chooses the message.
func (o *Options) noCredential(ctx context.Context) error {
	for _, addr := range o.MGS {
		var served string
		short, cancel := context.WithTimeout(ctx, silentTime/time.Duration(len(o.MGS)))
		err := visit(short, addr, nil, func(s tls.ConnectionState) error {
			served = strings.Join(s.PeerCertificates[1].Subject.Organization, "")
			return nil
		}, func(*tls.Conn) error { return nil })
		cancel()
		if err != nil {
			continue
		}
		if served == o.FSName {
			break
		}
		return Outside{fmt.Errorf("wrong file system name: %s serves file system %.20q, not %q: check --fsname, or NAME in HOST:/NAME", addr, served, o.FSName)}
	}
	return o.outside("")
}

// lock waits until no other process is getting the credential of path: two mounts that start together make one node.
func lock(ctx context.Context, path string) (unlock func(), err error) {
	if err := os.MkdirAll(filepath.Dir(path), 0o700); err != nil {
		return nil, err
	}
	f, err := os.OpenFile(path+".lock", os.O_CREATE|os.O_RDONLY|syscall.O_NOFOLLOW, 0o600)
	if err != nil {
		return nil, err
	}
	for errors.Is(syscall.Flock(int(f.Fd()), syscall.LOCK_EX|syscall.LOCK_NB), syscall.EWOULDBLOCK) {
		if !pause(ctx, retryTime) {
			return nil, errors.Join(ctx.Err(), f.Close())
		}
	}
	return func() { _ = f.Close() }, nil
}

// pause waits for d, and reports false if ctx ends first.
func pause(ctx context.Context, d time.Duration) bool {
	select {
	case <-time.After(d):
		return true
	case <-ctx.Done():
		return false
	}
}

// obtain is the credential to start with. The authority is asked where none is kept, where that has expired, and about a token that is new.
func (k *Keeper) obtain(ctx context.Context, kept *Credential, token *Token) (*Credential, error) {
	o := &k.o
	usable := kept != nil && kept.expired(time.Now()) == nil && kept.Roles&o.Roles == o.Roles
	if usable && (token == nil || kept.token == Digest(token.Secret[:])) {
		return kept, nil
	}
	limit := o.Timeout
	if usable {
		limit = silentTime
	}
	limited, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	key := k.nextKey()
	for {
		c, err := k.petition(limited, kept, token, key)
		switch {
		case err == nil:
			if kept == nil || kept.ID != c.ID {
				o.Log.Info("joined", "node", c.Node, "roles", c.Roles.String(), "authority", c.Pin().String())
			}
			return c, nil
		case status.Of(err) == status.Refused, errors.Is(err, errNotHome):
			return nil, Outside{err}
		case pause(limited, retryTime):
			continue
		case ctx.Err() != nil:
			return nil, ctx.Err()
		case usable:
			o.Log.Warn("the MGS does not answer: the token is not used, the certificate that was kept is", "err", err)
			return kept, nil
		}
		return nil, fmt.Errorf("no certificate within %v (is the MGS running, and --mgs right?): %w", limit, err)
	}
}

// petition asks at each address of the MGS and of its replicas once, until one has a verdict. One of own and token may be nil.
func (k *Keeper) petition(ctx context.Context, own *Credential, token *Token, key ed25519.PrivateKey) (*Credential, error) {
	p := Petition{FSName: k.o.FSName, Roles: k.o.Roles, Name: k.o.Name, Replica: k.replica, WillConfirm: own != nil}
	p.Host, _ = os.Hostname() // Without one the authority makes a name up.
	var home homeProof
	var digest string
	if own != nil {
		home.trusted, digest = new(own.trusted()), own.token
	}
	if token != nil {
		p.Secret = token.Secret[:]
		if Digest(p.Secret) != digest { // One that the node has used may be of a generation that is retired by now.
			home.token, digest = token, Digest(p.Secret)
		}
	}
	last := errors.New("no address of the MGS")
	mgs := *k.mgs.Load()
	for n, addr := range k.homeAddresses() {
		c, err := ask(ctx, addr, home, own, key, p)
		if err == nil {
			c.token, c.mgs = digest, mgs
			return c, nil
		}
		if n > 0 && errors.Is(err, errNotHome) { // It ends the tries only if no address has anything else to say.
			continue
		}
		if last = fmt.Errorf("the MGS at %s: %w", addr, err); status.Of(err) == status.Refused {
			break
		}
	}
	return nil, last
}

// homeAddresses are those of the MGS, and then those of its other replicas.
func (k *Keeper) homeAddresses() []string {
	mgs := *k.mgs.Load()
	replicas := slices.DeleteFunc(slices.Clone(k.knownReplicas()), func(a string) bool { return slices.Contains(mgs, a) })
	return slices.Concat(mgs, replicas)
}
