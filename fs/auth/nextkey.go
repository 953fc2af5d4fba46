package auth

import (
	"crypto/ed25519"
	"errors"
	"os"
	"path/filepath"
	"syscall"
)

// A node asks for a certificate with the same key until it has stored one. The authority knows it by that key, so a reply that was lost, or
// a start that has failed, neither takes a second name nor leaves the node with a certificate that is not its newest.

// nextKey returns that key.
func (k *Keeper) nextKey() ed25519.PrivateKey {
	k.mu.Lock()
	defer k.mu.Unlock()
	if k.next != nil {
		return k.next
	}
	if seed, _ := os.ReadFile(k.o.NextKeyFile); len(seed) == ed25519.SeedSize {
		k.next = ed25519.NewKeyFromSeed(seed)
		return k.next
	}
	k.next = newKey()
	if k.o.NextKeyFile != "" {
		_ = writeSeed(k.o.NextKeyFile, k.next.Seed()) // Without the file the key lasts as long as the process.
	}
	return k.next
}

func writeSeed(path string, seed []byte) error {
	if err := os.MkdirAll(filepath.Dir(path), 0o700); err != nil {
		return err
	}
	f, err := os.OpenFile(path, os.O_WRONLY|os.O_CREATE|os.O_TRUNC|syscall.O_NOFOLLOW, 0o600)
	if err != nil {
		return err
	}
	_, err = f.Write(seed)
	return errors.Join(err, f.Sync(), f.Close())
}

// noteStored records that a file has the credential.
func (k *Keeper) noteStored(c *Credential) {
	k.mu.Lock()
	defer k.mu.Unlock()
	k.stored = true
	if k.next != nil && k.next.Equal(c.tls.PrivateKey) {
		k.next = nil
		_ = os.Remove(k.o.NextKeyFile) // There may be none.
	}
}

// newestOf returns the newest copy of a server's credential. A disk that was offline has missed renewals.
func (o *Options) newestOf(c *Credential) *Credential {
	for _, dir := range o.Data {
		other, _ := load(filepath.Join(dir, FileName), o.Log) // One that is damaged is replaced later.
		if other != nil && other.ID == c.ID && other.Pin() == c.Pin() && other.newerThan(c) {
			c = other
		}
	}
	return c
}
