package account

import (
	"cmp"
	"regexp"
	"slices"

	"github.com/strakefs/strake/fs/status"
)

// Role is what an account may do.
type Role string

// The roles.
const (
	// Viewer reads the pages that show no file's name but those of contended locks, and /metrics.
	Viewer Role = "viewer"
	// Admin does all that the dashboard offers.
	Admin Role = "admin"
)

// Max bounds the accounts, since a book travels and is stored whole.
const Max = 200

// Account is one user of the dashboard.
type Account struct {
	Name string `json:"name"`
	Role Role   `json:"role"`
	// PasswordHash is of HashPassword, and TokenHash of NewToken. Either may be empty.
	PasswordHash string `json:"password_hash,omitempty"`
	TokenHash    string `json:"token_hash,omitempty"`
}

// Listed is an account without its hashes.
type Listed struct {
	Name        string `json:"name"`
	Role        Role   `json:"role" enum:"viewer,admin"`
	HasPassword bool   `json:"has_password"`
	HasToken    bool   `json:"has_token"`
}

// Book is in order of name. Its methods return a new Book, and leave the old one as it is.
type Book []Account

var validName = regexp.MustCompile(`^[A-Za-z0-9][A-Za-z0-9._@-]{0,63}$`)

// SharedName is the name that the audit gives to whoever logs in with the secret of a data directory.
const SharedName = "admin"

// Check says what is wrong with the name or the role of a new account.
func (a Account) Check() error {
	switch {
	case !validName.MatchString(a.Name):
		return status.Errorf(status.Invalid, "%.80q is no name for an account: use up to 64 letters, digits and . _ @ -", a.Name)
	case a.Name == SharedName:
		return status.Errorf(status.Invalid, "the name %s stands for the secret in admin.token: choose another", SharedName)
	case a.Role != Viewer && a.Role != Admin:
		return status.Errorf(status.Invalid, "the role is viewer or admin, not %.20q", a.Role)
	}
	return nil
}

func (b Book) search(name string) (int, bool) {
	return slices.BinarySearchFunc(b, name, func(a Account, name string) int { return cmp.Compare(a.Name, name) })
}

// Find returns the account of a name, or an error of kind NotExist.
func (b Book) Find(name string) (Account, error) {
	i, found := b.search(name)
	if !found {
		return Account{}, status.Errorf(status.NotExist, "there is no account %.80q: see strake user list", name)
	}
	return b[i], nil
}

// Add enters a new account.
func (b Book) Add(a Account) (Book, error) {
	if err := a.Check(); err != nil {
		return nil, err
	}
	i, found := b.search(a.Name)
	if found {
		return nil, status.Errorf(status.Exist, "the account %s exists: use strake user passwd, or remove it first", a.Name)
	}
	if len(b) >= Max {
		return nil, status.Errorf(status.NoSpace, "there are %d accounts, the most there can be: remove one", len(b))
	}
	return slices.Insert(slices.Clone(b), i, a), nil
}

// Remove takes an account out.
func (b Book) Remove(name string) (Book, error) {
	if _, err := b.Find(name); err != nil {
		return nil, err
	}
	return slices.DeleteFunc(slices.Clone(b), func(a Account) bool { return a.Name == name }), nil
}

// SetSecrets replaces those hashes of an account that are not empty in next.
func (b Book) SetSecrets(next Account) (Book, error) {
	a, err := b.Find(next.Name)
	if err != nil {
		return nil, err
	}
	a.PasswordHash = cmp.Or(next.PasswordHash, a.PasswordHash)
	a.TokenHash = cmp.Or(next.TokenHash, a.TokenHash)
	i, _ := b.search(a.Name)
	return slices.Replace(slices.Clone(b), i, i+1, a), nil
}

// List returns the accounts as they may be shown.
func (b Book) List() []Listed {
	list := []Listed{}
	for _, a := range b {
		list = append(list, Listed{Name: a.Name, Role: a.Role, HasPassword: a.PasswordHash != "", HasToken: a.TokenHash != ""})
	}
	return list
}
