package account

import (
	"cmp"
	"crypto/pbkdf2"
	"crypto/rand"
	"crypto/sha256"
	"crypto/subtle"
	"encoding/hex"
	"errors"
	"fmt"
	"strconv"
	"strings"

	"github.com/strakefs/strake/fs/status"
)

const (
	// passwordRounds is what OWASP's cheat sheet of 2023 asks for PBKDF2 with SHA-256. roundsMax bounds what a stored hash can ask for.
	passwordRounds = 600_000
	roundsMax      = 10_000_000
	// The length of a password, in bytes.
	passwordLeast = 8
	passwordMost  = 1024

	// TokenPrefix begins every account's token.
	TokenPrefix = "strake_user_"
)

// HashPassword returns "pbkdf2-sha256 ROUNDS SALT KEY", the last two in hexadecimal digits. It takes a processor for about 0.1 s.
func HashPassword(password string) (string, error) {
	if len(password) < passwordLeast || len(password) > passwordMost {
		return "", status.Errorf(status.Invalid, "a password has %d to %d bytes", passwordLeast, passwordMost)
	}
	var salt [16]byte
	rand.Read(salt[:])
	key, err := pbkdf2.Key(sha256.New, password, salt[:], passwordRounds, sha256.Size)
	if err != nil {
		return "", err
	}
	return fmt.Sprintf("pbkdf2-sha256 %d %x %x", passwordRounds, salt, key), nil
}

// IsPassword reports whether a hash of HashPassword is that of a password. A malformed hash fits none.
func IsPassword(hash, password string) bool {
	parts := strings.Fields(hash)
	if len(parts) != 4 || parts[0] != "pbkdf2-sha256" || len(password) > passwordMost {
		return false
	}
	rounds, err := strconv.Atoi(parts[1])
	salt, saltErr := hex.DecodeString(parts[2])
	want, keyErr := hex.DecodeString(parts[3])
	if errors.Join(err, saltErr, keyErr) != nil || rounds < 1 || rounds > roundsMax || len(want) != sha256.Size {
		return false
	}
	key, err := pbkdf2.Key(sha256.New, password, salt, rounds, len(want))
	return err == nil && subtle.ConstantTimeCompare(key, want) == 1
}

// NewToken makes a token, and the hash to store.
func NewToken() (token, hash string) {
	token = TokenPrefix + rand.Text()
	return token, hashToken(token)
}

// hashToken needs no salt and no rounds, since a token has 128 random bits.
func hashToken(token string) string {
	sum := sha256.Sum256([]byte(token))
	return hex.EncodeToString(sum[:])
}

// ByToken finds the account that has a token.
func (b Book) ByToken(token string) (Account, bool) {
	hash := []byte(hashToken(token))
	for _, a := range b {
		if subtle.ConstantTimeCompare([]byte(a.TokenHash), hash) == 1 {
			return a, true
		}
	}
	return Account{}, false
}

// ByPassword finds the account of a name, if the password is its own. It takes as long for a name that has no account, so that
// names cannot be found by trying.
func (b Book) ByPassword(name, password string) (Account, bool) {
	a, _ := b.Find(name)
	unmatched := fmt.Sprintf("pbkdf2-sha256 %d 00 %064d", passwordRounds, 0)
	return a, IsPassword(cmp.Or(a.PasswordHash, unmatched), password)
}
