package dash

import (
	"os"
	"testing"
)

func TestLoginOutlivesItsDisk(t *testing.T) {
	s, offline := newSecrets(t.TempDir()), false
	s.offline = func(string) bool { return offline }
	if _, err := s.create(); err != nil {
		t.Fatal(err)
	}
	token := s.read(TokenFile)
	if err := os.Remove(s.hint()); err != nil {
		t.Fatal(err)
	}
	for _, offline = range []bool{true, false} {
		if s.isToken(token) != offline {
			t.Errorf("with its file gone and offline %v, the token counts: %v", offline, !offline)
		}
	}
}
