package dash

import (
	"crypto/rand"
	"crypto/sha256"
	"crypto/subtle"
	"encoding/hex"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"

	"github.com/strakefs/strake/internal/account"
	"github.com/strakefs/strake/internal/base/atomicfile"
)

// The files with which people log in, in a data folder, mode 0600.
const (
	// TokenFile holds 64 hexadecimal digits, made at the first start.
	TokenFile = "admin.token"
	// PasswordFile holds "pbkdf2-sha256 <rounds> <salt> <key>", the last two in hexadecimal digits. `strake passwd` makes it.
	PasswordFile = "admin.password"
)

// secrets are in a folder. They are read at each use, so that a new password counts at once.
// While the folder's disk is offline, those that were read last count.
type secrets struct {
	path    atomic.Pointer[string]
	offline func(file string) bool // may be nil
	last    sync.Map               // name to text
}

func newSecrets(dir string) *secrets {
	s := new(secrets)
	s.path.Store(&dir)
	return s
}

func (s *secrets) dir() string { return *s.path.Load() }

// hint says where the token is.
func (s *secrets) hint() string {
	if s.dir() == "" {
		return "no file: this process has no data folder, so nobody can log in here"
	}
	return filepath.Join(s.dir(), TokenFile)
}

// create makes the token if there is none, and reports whether it did.
func (s *secrets) create() (bool, error) {
	if s.dir() == "" {
		return false, nil
	}
	f, err := os.OpenFile(filepath.Join(s.dir(), TokenFile), os.O_CREATE|os.O_EXCL|os.O_WRONLY, 0o600)
	if errors.Is(err, os.ErrExist) {
		return false, nil
	}
	if err != nil {
		return false, fmt.Errorf("dash: %w", err)
	}
	var b [32]byte
	rand.Read(b[:])
	_, err = f.WriteString(hex.EncodeToString(b[:]) + "\n")
	if err = errors.Join(err, f.Sync(), f.Close()); err != nil {
		return false, fmt.Errorf("dash: %s: %w", f.Name(), err)
	}
	return true, nil
}

// read returns a file's text; empty when others than its owner may read it, or when there is none.
func (s *secrets) read(name string) string {
	if s.dir() == "" {
		return ""
	}
	path := filepath.Join(s.dir(), name)
	if s.offline == nil || !s.offline(path) {
		if text, err := readSecret(path); !errors.Is(err, syscall.EIO) {
			s.last.Store(name, text)
			return text
		}
	}
	text, _ := s.last.LoadOrStore(name, "")
	return text.(string)
}

func readSecret(path string) (string, error) {
	if info, err := os.Lstat(path); err != nil || !info.Mode().IsRegular() || info.Mode().Perm()&0o077 != 0 || info.Size() > 4096 {
		return "", err
	}
	b, err := os.ReadFile(path)
	if err != nil {
		return "", err
	}
	return strings.TrimSpace(string(b)), nil
}

// stamp changes when the token or the password does.
func (s *secrets) stamp() [sha256.Size]byte {
	return sha256.Sum256([]byte(s.read(TokenFile) + "\n" + s.read(PasswordFile)))
}

func (s *secrets) isToken(secret string) bool {
	token := s.read(TokenFile)
	return len(token) >= 32 && subtle.ConstantTimeCompare([]byte(token), []byte(secret)) == 1
}

func (s *secrets) isPassword(secret string) bool {
	return account.IsPassword(s.read(PasswordFile), secret)
}

// SetPassword makes a password that the dashboard takes beside the token in the data folder dir. It replaces the last one whole, and ends all sessions.
func SetPassword(dir, password string) error {
	hash, err := account.HashPassword(password)
	if err != nil {
		return err
	}
	return writeForServer(filepath.Join(dir, PasswordFile), []byte(hash+"\n"))
}

// writeForServer replaces a file by one of mode 0600. Root gives it to the directory's owner, as whom the server runs.
func writeForServer(path string, content []byte) error {
	var owner syscall.Stat_t
	if err := syscall.Stat(filepath.Dir(path), &owner); err != nil {
		return &os.PathError{Op: "stat", Path: filepath.Dir(path), Err: err}
	}
	return atomicfile.Replace(path, func(f *os.File) error {
		if _, err := f.Write(content); err != nil {
			return err
		}
		if os.Geteuid() != 0 || owner.Uid == 0 {
			return nil
		}
		return f.Chown(int(owner.Uid), int(owner.Gid))
	})
}
