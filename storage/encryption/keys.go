// Package encryption reads and writes age files (age-encryption.org/v1) with X25519 keys. All cryptography is
// filippo.io/age's. Each file names its key in an extra header stanza, which age ignores, so that a missing key can be
// distinguished from damage.
package encryption

import (
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"filippo.io/age"
)

// MaxKeys limits the keys of a cluster and of a key file.
const MaxKeys = 100

// PublicKey is an age recipient, age1...
type PublicKey string

// ID is the short name of the key in messages and file headers; "" for no key.
func (p PublicKey) ID() string {
	if p == "" {
		return ""
	}
	sum := sha256.Sum256([]byte(p))
	return hex.EncodeToString(sum[:8])
}

// MissingKey is the error for a file whose key is not available. Its value is the key's ID.
type MissingKey string

func (id MissingKey) Error() string {
	return "encryption key " + string(id) + " is missing: pass its recovery key file to `pollux encryption add-key`, or with --key-file if the command has that option"
}

// Missing returns the key whose absence has caused err, or "".
func Missing(err error) (id MissingKey) {
	errors.As(err, &id)
	return id
}

// Keys is an immutable set of secret keys. The zero value has none, and does not encrypt.
type Keys struct {
	// Current is the key for new files; "" if encryption is off.
	Current PublicKey
	secrets map[PublicKey]*age.X25519Identity
}

// NewKey generates a key, and returns the text of its key file.
func NewKey() string {
	secret, err := age.GenerateX25519Identity()
	if err != nil {
		panic(err) // crypto/rand does not fail
	}
	return keyText(secret)
}

func keyText(secret *age.X25519Identity) string {
	return fmt.Sprintf("# Pollux recovery key %s\n%s\n", PublicKey(secret.Recipient().String()).ID(), secret)
}

// Parse reads the text of a key file. Its errors never quote the text.
func Parse(text string) (Keys, error) {
	k := Keys{secrets: map[PublicKey]*age.X25519Identity{}}
	for n, line := range strings.Split(strings.NewReplacer("\r\n", "\n", "\r", "\n", "\ufeff", "").Replace(text), "\n") {
		if line = strings.TrimSpace(line); line == "" || line[0] == '#' {
			continue
		}
		secret, err := age.ParseX25519Identity(strings.ToUpper(line))
		if err != nil {
			return Keys{}, fmt.Errorf("line %d is not a recovery key, or has a typo: expected AGE-SECRET-KEY-1 and 58 more characters", n+1)
		}
		if k.secrets[PublicKey(secret.Recipient().String())] = secret; len(k.secrets) > MaxKeys {
			return Keys{}, fmt.Errorf("a key file may have at most %d keys", MaxKeys)
		}
	}
	if len(k.secrets) == 0 {
		return Keys{}, errors.New("no recovery key was found: expected a line that starts with AGE-SECRET-KEY-1")
	}
	return k, nil
}

// ReadDir reads a host's key files, ID.key. A key that can't be read is missing when it is needed.
func ReadDir(dir string) (all Keys) {
	files, _ := os.ReadDir(dir)
	for _, f := range files {
		if filepath.Ext(f.Name()) == ".key" {
			text, _ := os.ReadFile(filepath.Join(dir, f.Name()))
			k, _ := Parse(string(text))
			all = all.With(k)
		}
	}
	return all
}

// Enabled reports whether new files must be encrypted.
func (k Keys) Enabled() bool { return k.Current != "" }

// Has reports whether the set has the secret of a key.
func (k Keys) Has(p PublicKey) bool { return k.secrets[p] != nil }

// CheckCurrent fails if new files could not be read back.
func (k Keys) CheckCurrent() error {
	if k.Enabled() && !k.Has(k.Current) {
		return MissingKey(k.Current.ID())
	}
	return nil
}

// Public lists the keys of the set.
func (k Keys) Public() []PublicKey { return slices.Sorted(maps.Keys(k.secrets)) }

// Secret returns the text of a key's file; "" if the set lacks it.
func (k Keys) Secret(p PublicKey) string {
	if !k.Has(p) {
		return ""
	}
	return keyText(k.secrets[p])
}

// With returns the set with more secrets.
func (k Keys) With(more Keys) Keys {
	all := map[PublicKey]*age.X25519Identity{}
	maps.Copy(all, k.secrets)
	maps.Copy(all, more.secrets)
	return Keys{k.Current, all}
}
