package auth

import (
	"crypto/rand"
	"crypto/sha256"
	"encoding/base64"
	"encoding/hex"
	"errors"
	"strings"
)

// Pin tells authorities apart. It is no secret.
type Pin [sha256.Size]byte

// String gives the first 8 bytes, for people and for names of files.
func (p Pin) String() string { return hex.EncodeToString(p[:8]) }

const (
	tokenPrefix = "strake1_"
	secretBytes = 16
)

// Token lets nodes join. Its text is "strake1_" and, in base64 for URLs:
//
//	 0 32  pin
//	32 16  secret
//	48 32  fingerprint of the authority's generation, unless that is the first
type Token struct {
	Pin    Pin
	Secret [secretBytes]byte
	// Authority is zero for the first generation, whose fingerprint is the pin.
	Authority Pin
}

// errToken does not repeat the text, which may be all but a secret.
var errToken = errors.New("the token is damaged, or is none: give the whole line that strake token create prints")

// NewToken makes a token with a new secret.
func NewToken(pin Pin) Token {
	t := Token{Pin: pin}
	rand.Read(t.Secret[:]) //nolint:errcheck // It never fails.
	return t
}

// ParseToken reads what Text wrote; blanks around it do not count.
func ParseToken(text string) (Token, error) {
	text, ok := strings.CutPrefix(strings.TrimSpace(text), tokenPrefix)
	b, err := base64.RawURLEncoding.DecodeString(text)
	const short = sha256.Size + secretBytes
	if !ok || err != nil || (len(b) != short && len(b) != short+sha256.Size) {
		return Token{}, errToken
	}
	t := Token{Pin: Pin(b), Secret: [secretBytes]byte(b[sha256.Size:])}
	copy(t.Authority[:], b[short:])
	return t, nil
}

// Text is the token with its secret.
func (t Token) Text() string {
	b := append(t.Pin[:], t.Secret[:]...)
	if t.Authority != (Pin{}) {
		b = append(b, t.Authority[:]...)
	}
	return tokenPrefix + base64.RawURLEncoding.EncodeToString(b)
}

// Digest is what is stored in a secret's place.
func Digest(secret []byte) string {
	sum := sha256.Sum256(secret)
	return hex.EncodeToString(sum[:])
}
