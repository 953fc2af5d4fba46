package auth

import (
	"crypto/ed25519"
	"crypto/hmac"
	"crypto/rand"
	"crypto/sha256"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/hex"
	"errors"
	"fmt"
	"math/big"
	"slices"
	"strconv"
	"time"

	"github.com/strakefs/strake/fs/rpc"
)

// HomeID is the number of the node that hosts the MGS, on whatever machine that runs.
const HomeID = 1

// Units of a certificate's subject beside the roles.
const (
	unitRoot       = "root"
	unitServerHost = "server-host"
)

// NameMax is the length of the longest name of a node.
const NameMax = 64

// CheckName says what is wrong with the name of a node.
func CheckName(name string) error {
	ok := name != "" && len(name) <= NameMax
	for i, c := range []byte(name) {
		ok = ok && (c >= 'a' && c <= 'z' || c >= 'A' && c <= 'Z' || c >= '0' && c <= '9' || i > 0 && (c == '-' || c == '.' || c == '_'))
	}
	if !ok {
		return fmt.Errorf("%.80q is no name for a node: want 1 to %d letters and digits, with '-', '.' or '_' between them", name, NameMax)
	}
	return nil
}

// Signer is an authority's key and certificate.
type Signer struct {
	key  ed25519.PrivateKey
	cert *x509.Certificate
	// previous is the generation before, until that is retired.
	previous *x509.Certificate
}

// NewSigner makes the authority of a file system. It never expires.
func NewSigner(fsname string, now time.Time) (*Signer, error) {
	key, self := newKey(), authorityTemplate([]string{fsname}, now)
	der, err := x509.CreateCertificate(rand.Reader, self, self, key.Public(), key)
	if err != nil {
		return nil, fmt.Errorf("auth: making the authority: %w", err)
	}
	return ParseSigner(append(key.Seed(), der...))
}

func authorityTemplate(organization []string, now time.Time) *x509.Certificate {
	return &x509.Certificate{
		Subject:   pkix.Name{CommonName: "strake authority", Organization: organization},
		NotBefore: now, NotAfter: time.Date(9999, 12, 31, 23, 59, 59, 0, time.UTC), // RFC 5280, 4.1.2.5
		IsCA: true, BasicConstraintsValid: true, MaxPathLenZero: true, KeyUsage: x509.KeyUsageCertSign,
	}
}

// Next makes the next generation, with a new key. s signs its certificate, and stays trusted until Settled.
func (s *Signer) Next(now time.Time) (*Signer, error) {
	key, next, pin := newKey(), authorityTemplate(s.cert.Subject.Organization, now), s.Pin()
	next.Subject.SerialNumber = hex.EncodeToString(pin[:])
	next.SerialNumber = big.NewInt(int64(generationOf(s.cert)) + 1)
	der, err := x509.CreateCertificate(rand.Reader, next, s.cert, key.Public(), s.key)
	if err != nil {
		return nil, fmt.Errorf("auth: making the next authority: %w", err)
	}
	return ParseSigner(slices.Concat(key.Seed(), der, s.cert.Raw))
}

// Settled is the signer without trust in the generation before.
func (s *Signer) Settled() *Signer { return &Signer{key: s.key, cert: s.cert} }

// Stage says how far the rotations are.
func (s *Signer) Stage() Stage { return trustedOf(s.cert, s.previous).stage }

// Authorities are the certificates of the trusted generations in DER, the newer first.
func (s *Signer) Authorities() []byte {
	if s.previous == nil {
		return s.cert.Raw
	}
	return slices.Concat(s.cert.Raw, s.previous.Raw)
}

// Derive makes a key for a purpose from the signer's.
func (s *Signer) Derive(purpose string) [sha256.Size]byte {
	mac := hmac.New(sha256.New, s.key.Seed())
	mac.Write([]byte(purpose))
	return [sha256.Size]byte(mac.Sum(nil))
}

func newKey() ed25519.PrivateKey {
	var seed [ed25519.SeedSize]byte
	rand.Read(seed[:]) //nolint:errcheck // It never fails.
	return ed25519.NewKeyFromSeed(seed[:])
}

func publicOf(key ed25519.PrivateKey) ed25519.PublicKey { return key.Public().(ed25519.PublicKey) }

// Bytes is the signer as it is stored, the secret included:
//
//	 0 32  seed of the Ed25519 key
//	32  …  Authorities
func (s *Signer) Bytes() []byte { return append(s.key.Seed(), s.Authorities()...) }

// ParseSigner reads what Bytes wrote. b stays the caller's.
func ParseSigner(b []byte) (*Signer, error) {
	if len(b) < ed25519.SeedSize {
		return nil, fmt.Errorf("auth: an authority of %d bytes", len(b))
	}
	t, err := parseTrusted(slices.Clone(b[ed25519.SeedSize:]))
	if err != nil {
		return nil, fmt.Errorf("auth: the authority: %w", err)
	}
	s := &Signer{key: ed25519.NewKeyFromSeed(b[:ed25519.SeedSize]), cert: t.current, previous: t.previous}
	if !publicOf(s.key).Equal(s.cert.PublicKey) {
		return nil, errors.New("auth: the authority's key is not that of its certificate")
	}
	return s, nil
}

// Pin is the authority's.
func (s *Signer) Pin() Pin { return pinOf(s.cert) }

// Fingerprint is that of the signer's generation.
func (s *Signer) Fingerprint() Pin { return fingerprintOf(s.cert) }

// Certificate is what an authority has said of a node. Times are whole seconds.
type Certificate struct {
	rpc.Identity
	// Issued only tells when to renew. It is not checked, so that a clock that is behind keeps nobody out.
	Issued, Expires time.Time
	// These are set in a certificate that was verified: the fingerprint and the generation of its signer, and the node's public key.
	Authority  Pin
	Generation uint32
	Key        [ed25519.PublicKeySize]byte
}

// Sign certifies an Ed25519 public key, in DER. The subject has the node's name as common name, its number as serial number, and roles and
// flags as units.
func (s *Signer) Sign(c Certificate, key []byte) ([]byte, error) {
	if len(key) != ed25519.PublicKeySize {
		return nil, fmt.Errorf("auth: a public key of %d bytes", len(key))
	}
	units := []string{c.Roles.String()}
	if c.Root {
		units = append(units, unitRoot)
	}
	if c.ServerHost {
		units = append(units, unitServerHost)
	}
	return x509.CreateCertificate(rand.Reader, &x509.Certificate{
		Subject:   pkix.Name{CommonName: c.Node, SerialNumber: FormatID(c.ID), Organization: s.cert.Subject.Organization, OrganizationalUnit: units},
		NotBefore: c.Issued, NotAfter: c.Expires, BasicConstraintsValid: true, KeyUsage: x509.KeyUsageDigitalSignature,
	}, s.cert, ed25519.PublicKey(key), s.key)
}

// Issue makes a new key and certifies it.
func (s *Signer) Issue(c Certificate) (*Credential, error) {
	key := newKey()
	der, err := s.Sign(c, publicOf(key))
	if err != nil {
		return nil, err
	}
	issued, err := newCredential(key, der, s.cert.Raw)
	if err == nil && s.Stage() > 0 {
		issued.home = new(trustedOf(s.cert, s.previous))
	}
	return issued, err
}

// FormatID writes a node's number as people see it.
func FormatID(id uint64) string { return fmt.Sprintf("%016x", id) }

var errStranger = errors.New("the certificate is not of this file system's authority")

// verify reads a node's certificate that the authority has signed, expired or not.
func verify(leaf, authority *x509.Certificate) (Certificate, error) {
	if leaf.IsCA || leaf.CheckSignatureFrom(authority) != nil {
		return Certificate{}, errStranger
	}
	c := Certificate{Identity: rpc.Identity{Proof: rpc.Certified, Node: leaf.Subject.CommonName}, Issued: leaf.NotBefore, Expires: leaf.NotAfter}
	key, _ := leaf.PublicKey.(ed25519.PublicKey)
	copy(c.Key[:], key)
	c.Authority, c.Generation = fingerprintOf(authority), generationOf(authority)
	for _, unit := range leaf.Subject.OrganizationalUnit {
		roles, _ := rpc.ParseRoles(unit) // What is not known allows nothing.
		c.Roles |= roles
		c.Root = c.Root || unit == unitRoot
		c.ServerHost = c.ServerHost || unit == unitServerHost
	}
	var err error
	if c.ID, err = strconv.ParseUint(leaf.Subject.SerialNumber, 16, 64); err != nil || c.ID == 0 {
		return Certificate{}, errors.New("the certificate names no node")
	}
	return c, nil
}

// expired is nil while the certificate lasts. Its kind is not Refused: requests wait until it is renewed, and nothing is lost.
func (c *Certificate) expired(now time.Time) error {
	if now.Before(c.Expires) {
		return nil
	}
	return fmt.Errorf("the certificate of node %s expired at %s: it is renewed when that node reaches the MGS; check the clocks",
		c.Node, c.Expires.Format(time.RFC3339))
}

// life is how long the certificate lasts in all.
func (c *Certificate) life() time.Duration { return c.Expires.Sub(c.Issued) }

// due reports whether a third of the certificate's life is over.
func (c *Certificate) due(now time.Time) bool { return now.Sub(c.Issued) >= c.life()/3 }
