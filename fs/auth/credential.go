package auth

import (
	"crypto/ed25519"
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"os"
	"strings"
	"syscall"

	"github.com/strakefs/strake/internal/base/atomicfile"
)

// Credential is what a node proves itself with. It does not change once a Guard has it.
type Credential struct {
	Certificate
	authority *x509.Certificate
	// home is what the signer trusts, in a credential that it has issued to its own process after a rotation. It is not stored.
	home *trusted
	tls  tls.Certificate
	// token is the digest of the last token that the authority was shown, mgs where it was last found.
	token string
	mgs   []string
	// replicas are the addresses of the MGS's replicas. They are stored here because an expired certificate is renewed before any
	// configuration is read.
	replicas []string
}

func newCredential(key ed25519.PrivateKey, leafDER, authorityDER []byte) (*Credential, error) {
	leaf, err := x509.ParseCertificate(leafDER)
	if err != nil {
		return nil, err
	}
	c := &Credential{tls: tls.Certificate{Certificate: [][]byte{leafDER, authorityDER}, PrivateKey: key, Leaf: leaf}}
	if c.authority, err = x509.ParseCertificate(authorityDER); err != nil {
		return nil, err
	}
	if c.Certificate, err = verify(leaf, c.authority); err != nil {
		return nil, err
	}
	if !publicOf(key).Equal(leaf.PublicKey) {
		return nil, errors.New("the key is not that of the certificate")
	}
	return c, nil
}

// Pin is that of the credential's authority.
func (c *Credential) Pin() Pin { return pinOf(c.authority) }

// newerThan orders two credentials of a node. Issued counts in whole seconds, so it may not tell two generations apart.
func (c *Credential) newerThan(other *Credential) bool {
	if c.Issued.Equal(other.Issued) {
		return c.Generation > other.Generation
	}
	return c.Issued.After(other.Issued)
}

// PEM is the credential as it is stored, the key included: one file, so that it is replaced whole. Its blocks are
//
//	CERTIFICATE   the node's
//	CERTIFICATE   the authority's
//	PRIVATE KEY   PKCS #8
//	STRAKE NODE   lines: the digest of a token, then addresses of the MGS
//	STRAKE REPLICAS   lines: addresses; only if the MGS is replicated
func (c *Credential) PEM() []byte {
	key, err := x509.MarshalPKCS8PrivateKey(c.tls.PrivateKey)
	if err != nil {
		panic(err) // It is an Ed25519 key.
	}
	var out []byte
	for _, b := range []*pem.Block{
		{Type: "CERTIFICATE", Bytes: c.tls.Leaf.Raw}, {Type: "CERTIFICATE", Bytes: c.authority.Raw}, {Type: "PRIVATE KEY", Bytes: key},
		{Type: "STRAKE NODE", Bytes: []byte(c.token + "\n" + strings.Join(c.mgs, "\n"))},
	} {
		out = append(out, pem.EncodeToMemory(b)...)
	}
	if len(c.replicas) > 0 {
		out = append(out, pem.EncodeToMemory(&pem.Block{Type: "STRAKE REPLICAS", Bytes: []byte(strings.Join(c.replicas, "\n"))})...)
	}
	return out
}

// ParseCredential reads what PEM wrote.
func ParseCredential(text []byte) (*Credential, error) {
	var blocks [4]*pem.Block
	for i := range blocks {
		if blocks[i], text = pem.Decode(text); blocks[i] == nil {
			return nil, fmt.Errorf("%d of %d PEM blocks are there", i, len(blocks))
		}
	}
	parsed, err := x509.ParsePKCS8PrivateKey(blocks[2].Bytes)
	key, ok := parsed.(ed25519.PrivateKey)
	if err != nil || !ok {
		return nil, errors.New("the key is no Ed25519 key")
	}
	c, err := newCredential(key, blocks[0].Bytes, blocks[1].Bytes)
	if err != nil {
		return nil, err
	}
	token, mgs, _ := strings.Cut(string(blocks[3].Bytes), "\n")
	c.token, c.mgs = token, strings.Fields(mgs)
	if b, _ := pem.Decode(text); b != nil {
		c.replicas = strings.Fields(string(b.Bytes))
	}
	return c, nil
}

// fileMax bounds what is read of a file with a credential, which has some 1.5 KiB, or with a token.
const fileMax = 64 << 10

// load reads a credential; without a file it is nil. A file that others could read is closed to them.
func load(path string, log *slog.Logger) (*Credential, error) {
	f, err := os.OpenFile(path, os.O_RDONLY|syscall.O_NOFOLLOW|syscall.O_NONBLOCK, 0)
	if errors.Is(err, os.ErrNotExist) {
		return nil, nil
	}
	if err != nil {
		return nil, fmt.Errorf("certificate: %w: it must be a plain file of this user", err)
	}
	defer f.Close()
	info, err := f.Stat()
	if err != nil || !info.Mode().IsRegular() {
		return nil, fmt.Errorf("certificate %s is no plain file: remove it, and join with a new token", path)
	}
	text, err := io.ReadAll(io.LimitReader(f, fileMax))
	if err != nil {
		return nil, fmt.Errorf("certificate: %w", err)
	}
	c, err := ParseCredential(text)
	if err != nil {
		return nil, fmt.Errorf("certificate %s is damaged (%w): remove it, and join with a new token", path, err)
	}
	if info.Mode().Perm()&0o077 != 0 {
		if err := f.Chmod(0o600); err != nil {
			return nil, fmt.Errorf("other users can read this node's key: %w", err)
		}
		log.Warn("other users could read this node's key; its mode is 0600 now. Revoke the node if one of them may have", "file", path, "node", c.Node)
	}
	return c, nil
}

// save replaces a file by the credential, with mode 0600: a crash leaves the old one or the new one.
func (c *Credential) save(path string) error { return atomicfile.Write(path, c.PEM()) }
