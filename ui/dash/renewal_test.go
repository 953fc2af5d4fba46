package dash

import (
	"log/slog"
	"os"
	"path/filepath"
	"testing"
	"time"
)

func TestRenewedCertificateIsServed(t *testing.T) {
	dir := t.TempDir()
	s := &Server{opts: Options{CertFile: filepath.Join(dir, "crt"), KeyFile: filepath.Join(dir, "key"), Log: slog.New(slog.DiscardHandler)}}
	s.secrets = new(secrets)
	s.secrets.path.Store(&dir)
	write := func(path string, content []byte) {
		if err := os.WriteFile(path, content, 0o600); err != nil {
			t.Fatal(err)
		}
	}
	first, err := certificate("", "", dir, []string{"old"})
	if err != nil {
		t.Fatal(err)
	}
	now := time.Now()
	served := &servedCert{load: s.reloadCert, now: func() time.Time { return now }, log: s.opts.Log, current: first}
	wantName := func(want string) {
		t.Helper()
		now = now.Add(certCheckEvery)
		if got, _ := served.get(nil); got.Leaf.DNSNames[0] != want {
			t.Errorf("the certificate is for %v, want %s", got.Leaf.DNSNames, want)
		}
	}
	certPEM, keyPEM, err := makeCertificate([]string{"new"}, now)
	if err != nil {
		t.Fatal(err)
	}
	write(s.opts.KeyFile, first.keyPEM)
	write(s.opts.CertFile, certPEM)
	wantName("old")
	write(s.opts.KeyFile, keyPEM)
	wantName("new")
}
