package dash

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// TestLinksInTheDataFolder: the key is not written through a link, and no token is read through one.
func TestLinksInTheDataFolder(t *testing.T) {
	dir, victim, text := t.TempDir(), filepath.Join(t.TempDir(), "victim"), strings.Repeat("v", 40)
	err := os.WriteFile(victim, []byte(text), 0o600)
	for _, name := range []string{keyFile, certFile, TokenFile} {
		err = errors.Join(err, os.Symlink(victim, filepath.Join(dir, name)))
	}
	if err = errors.Join(err, (&ownCert{certPEM: []byte("c"), keyPEM: []byte("k")}).keep(dir)); err != nil {
		t.Fatal(err)
	}
	if got, _ := os.ReadFile(victim); string(got) != text {
		t.Errorf("the file outside holds %q", got)
	}
	if newSecrets(dir).isToken(text) {
		t.Error("the file outside is taken for the token")
	}
}
