package account

import (
	"slices"
	"strings"
	"testing"

	"github.com/strakefs/strake/fs/status"
)

func TestBookRefuses(t *testing.T) {
	book := Book{{Name: "ann", Role: Admin}}
	for name, c := range map[string]struct {
		account Account
		want    status.Kind
	}{
		"a name twice":    {Account{Name: "ann", Role: Viewer}, status.Exist},
		"no name":         {Account{Role: Viewer}, status.Invalid},
		"a space":         {Account{Name: "a b", Role: Viewer}, status.Invalid},
		"a line's end":    {Account{Name: "bob\n", Role: Viewer}, status.Invalid},
		"the shared name": {Account{Name: SharedName, Role: Admin}, status.Invalid},
		"no role":         {Account{Name: "bob"}, status.Invalid},
	} {
		if _, err := book.Add(c.account); status.Of(err) != c.want {
			t.Errorf("%s: %v", name, err)
		}
	}
	if _, err := book.Remove("bob"); status.Of(err) != status.NotExist {
		t.Errorf("removing nobody: %v", err)
	}
}

func TestSecretsFindTheirAccount(t *testing.T) {
	hash, err := HashPassword("correct horse")
	if err != nil {
		t.Fatal(err)
	}
	token, tokenHash := NewToken()
	first, _ := Book{{Name: "zoe", Role: Viewer}}.Add(Account{Name: "ann", Role: Admin, PasswordHash: hash})
	book, err := first.SetSecrets(Account{Name: "ann", TokenHash: tokenHash})
	if want := []Listed{{"ann", Admin, true, true}, {"zoe", Viewer, false, false}}; err != nil || !slices.Equal(book.List(), want) {
		t.Fatalf("%v: %v", book.List(), err)
	}
	if _, ok := first.ByToken(token); ok {
		t.Error("a change has reached the book before it")
	}
	if a, ok := book.ByToken(token); !ok || a.Name != "ann" {
		t.Errorf("the token finds %v", a)
	}
	if _, ok := book.ByPassword("ann", "correct horse"); !ok {
		t.Error("the password is refused")
	}
	_, withoutPassword := book.ByPassword("zoe", "")
	_, withoutToken := book.ByToken("")
	if withoutPassword || withoutToken {
		t.Error("an account without a secret admits an empty one")
	}
	if _, err := HashPassword(strings.Repeat("x", passwordLeast-1)); status.Of(err) != status.Invalid {
		t.Errorf("a short password: %v", err)
	}
}
