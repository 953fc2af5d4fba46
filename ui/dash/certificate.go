package dash

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/sha256"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"errors"
	"fmt"
	"math/big"
	"net"
	"path/filepath"
	"slices"
	"time"

	"github.com/strakefs/strake/internal/base/atomicfile"
)

// The certificate that a dashboard makes for itself, in its data folder.
const (
	certFile = "dashboard.crt"
	keyFile  = "dashboard.key"
	// certTime is how long it holds, certRenew how long before its end a new one is made.
	certTime  = 397 * 24 * time.Hour
	certRenew = 30 * 24 * time.Hour
)

// ownCert is a certificate with what its files hold; those are empty for one that is kept already.
type ownCert struct {
	tls.Certificate
	certPEM, keyPEM []byte
}

// certificate returns what to serve TLS with: the files given, else one of our own, which is kept in dir so that a browser has to be told of it
// once.
func certificate(cert, key, dir string, names []string) (*ownCert, error) {
	if cert != "" || key != "" {
		c, err := tls.LoadX509KeyPair(cert, key)
		if err != nil {
			return nil, fmt.Errorf("dash: certificate: %w", err)
		}
		return &ownCert{Certificate: c}, nil
	}
	now := time.Now()
	c, err := tls.LoadX509KeyPair(filepath.Join(dir, certFile), filepath.Join(dir, keyFile))
	if err == nil && c.Leaf != nil && now.Before(c.Leaf.NotAfter.Add(-certRenew)) && covers(c.Leaf, names) {
		return &ownCert{Certificate: c}, nil
	}
	own := &ownCert{}
	if own.certPEM, own.keyPEM, err = makeCertificate(names, now); err == nil {
		own.Certificate, err = tls.X509KeyPair(own.certPEM, own.keyPEM)
	}
	if err != nil {
		return nil, fmt.Errorf("dash: making a certificate: %w", err)
	}
	return own, nil
}

// keep writes a new certificate to a data folder.
func (c *ownCert) keep(dir string) error {
	if c == nil || len(c.keyPEM) == 0 || dir == "" {
		return nil
	}
	return errors.Join(
		atomicfile.Write(filepath.Join(dir, keyFile), c.keyPEM),
		atomicfile.Write(filepath.Join(dir, certFile), c.certPEM),
	)
}

// covers reports whether a certificate is for all names.
func covers(c *x509.Certificate, names []string) bool {
	return !slices.ContainsFunc(names, func(n string) bool { return c.VerifyHostname(n) != nil })
}

func makeCertificate(names []string, now time.Time) (certPEM, keyPEM []byte, err error) {
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		return nil, nil, err
	}
	serial, err := rand.Int(rand.Reader, new(big.Int).Lsh(big.NewInt(1), 127))
	if err != nil {
		return nil, nil, err
	}
	t := &x509.Certificate{SerialNumber: serial, Subject: pkix.Name{CommonName: "strake dashboard"}, NotBefore: now.Add(-time.Hour), NotAfter: now.Add(certTime),
		KeyUsage: x509.KeyUsageDigitalSignature, ExtKeyUsage: []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth}, BasicConstraintsValid: true}
	for _, n := range names {
		if ip := net.ParseIP(n); ip != nil {
			t.IPAddresses = append(t.IPAddresses, ip)
		} else {
			t.DNSNames = append(t.DNSNames, n)
		}
	}
	der, err := x509.CreateCertificate(rand.Reader, t, t, &key.PublicKey, key)
	if err != nil {
		return nil, nil, err
	}
	keyDER, err := x509.MarshalPKCS8PrivateKey(key)
	if err != nil {
		return nil, nil, err
	}
	return pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: der}), pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: keyDER}), nil
}

// fingerprint is what a browser shows of a certificate.
func fingerprint(c *tls.Certificate) string {
	sum := sha256.Sum256(c.Certificate[0])
	return fmt.Sprintf("%X", sum)
}
