// Package passwd authenticates users by password and one-time code. It is pure.
//
// The cluster stores not a password hash but the public half of a key derived from the password. That is just as slow
// to brute-force, and lets a logged-in user sign operations: no member can act in the name of a user whose password it
// has not seen (see package sessions).
package passwd

import (
	"crypto/ed25519"
	"crypto/rand"
	"fmt"
	"strings"
	"time"
	"unicode/utf8"

	"golang.org/x/crypto/argon2"
	"golang.org/x/text/unicode/norm"

	"github.com/pollux-ha/pollux/cluster/auth"
)

// Login is a user's stored password record: a document of kind Kind under the user's name.
type Login struct {
	// Of is the user's origin, so that a later user of the same name does not inherit the record.
	Of string `json:"of"`
	Cost
	Salt []byte `json:"salt"`
	Key  []byte `json:"key"`
	// ChangedUnix is when the password was set.
	ChangedUnix int64 `json:"changed_unix"`
	// Secret is the TOTP secret. If it is empty, no one-time code is required.
	Secret []byte `json:"secret,omitempty"`
}

// Kind is the kind of the documents that hold a Login.
const Kind = "login"

// Cost holds the parameters of one password check (Argon2id, RFC 9106).
type Cost struct {
	Passes    uint32 `json:"passes"`
	MemoryKiB uint32 `json:"memory_kib"`
}

// DefaultCost takes about a quarter of a second on one CPU.
var DefaultCost = Cost{Passes: 3, MemoryKiB: 64 << 10}

const (
	maxMemoryKiB = 1 << 20
	// PasswordMin is in characters, and PasswordMax in bytes.
	PasswordMin, PasswordMax = 10, 1024
)

// CheckPassword returns an error if a password is not acceptable for the user.
func CheckPassword(user, password string) error {
	plain := norm.NFKC.String(password)
	switch n := utf8.RuneCountInString(plain); {
	case !utf8.ValidString(password):
		return fmt.Errorf("the password is not valid UTF-8")
	case strings.ContainsAny(password, "\x00\ufeff"):
		return fmt.Errorf("the password contains a byte order mark or a NUL, which can't be typed: save its file as UTF-8 without a byte order mark")
	case n < PasswordMin:
		return fmt.Errorf("the password has %d characters: at least %d are needed; a few words are easy to remember", n, PasswordMin)
	case len(password) > PasswordMax:
		return fmt.Errorf("the password has %d bytes; the limit is %d", len(password), PasswordMax)
	case strings.EqualFold(plain, strings.Repeat(user, n/max(len(user), 1))), strings.Count(plain, plain[:1]) == n:
		return fmt.Errorf("the password is too easy to guess")
	}
	return nil
}

// New returns the Login for a user's new password.
func New(u auth.User, password string, cost Cost, now time.Time) Login {
	l := Login{Of: u.Origin(), Cost: cost, Salt: make([]byte, 16), ChangedUnix: now.Unix()}
	rand.Read(l.Salt) // never fails
	l.Key = l.key(password).Public().(ed25519.PublicKey)
	return l
}

func (l Login) key(password string) ed25519.PrivateKey {
	// Normalize, because the same characters can be typed in several ways.
	seed := argon2.IDKey([]byte(norm.NFKC.String(password)), l.Salt, max(l.Passes, 1), min(l.MemoryKiB, maxMemoryKiB), 1, ed25519.SeedSize)
	return ed25519.NewKeyFromSeed(seed)
}

// Prove reports whether password is the user's, and returns a Signer that signs in the user's name.
func (l Login) Prove(user, password string) (auth.Signer, bool) {
	k := l.key(password)
	return signer{user, k}, k.Public().(ed25519.PublicKey).Equal(ed25519.PublicKey(l.Key))
}

type signer struct {
	user string
	key  ed25519.PrivateKey
}

func (s signer) Sign(purpose string, body []byte) auth.Signed {
	return auth.Signed{User: s.user, Body: body, Signature: auth.SignWith(s.key, purpose, body)}
}
