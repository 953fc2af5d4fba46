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
	files := certFiles{cert: filepath.Join(dir, "crt"), key: filepath.Join(dir, "key"), dir: t.TempDir, log: slog.New(slog.DiscardHandler)}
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
	served := &servedCert{load: files.reload, now: func() time.Time { return now }, log: files.log, current: first}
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
	write(files.key, first.keyPEM)
	write(files.cert, certPEM)
	wantName("old")
	write(files.key, keyPEM)
	wantName("new")
}
