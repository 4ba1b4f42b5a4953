// Package passwd is how users prove who they are with a password and a one-time code. It is pure.
//
// The cluster does not keep a hash of a password but the public half of a key that follows from it. So it is as slow to guess, and a user who
// has logged in signs his orders with it: no member can give one in the name of a user whose password it has not seen (package sessions).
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

// Login is what the cluster keeps of a user's password: a document of the kind Kind, under the user's name.
type Login struct {
	// Of is which user of that name it belongs to: a later one gets nothing of it.
	Of string `json:"of"`
	Cost
	Salt []byte `json:"salt"`
	Key  []byte `json:"key"`
	// ChangedUnix is when the password was set.
	ChangedUnix int64 `json:"changed_unix"`
	// Secret is what one-time codes are made with; missing: none are asked for.
	Secret []byte `json:"secret,omitempty"`
}

// Kind are the documents that hold a Login.
const Kind = "login"

// Cost is what one look at a password costs (Argon2id, RFC 9106).
type Cost struct {
	Passes    uint32 `json:"passes"`
	MemoryKiB uint32 `json:"memory_kib"`
}

// UsualCost is a quarter of a second of one processor.
var UsualCost = Cost{Passes: 3, MemoryKiB: 64 << 10}

const (
	costMax = 1 << 20 // KiB
	// PasswordMin and PasswordMax bound a password, in characters and in bytes.
	PasswordMin, PasswordMax = 10, 1024
)

// CheckPassword says why a password can't be a user's.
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

// New makes the Login of a user from his new password.
func New(u auth.User, password string, cost Cost, now time.Time) Login {
	l := Login{Of: u.Origin(), Cost: cost, Salt: make([]byte, 16), ChangedUnix: now.Unix()}
	rand.Read(l.Salt) // never fails
	l.Key = l.key(password).Public().(ed25519.PublicKey)
	return l
}

func (l Login) key(password string) ed25519.PrivateKey {
	// The same characters can be typed in several ways.
	seed := argon2.IDKey([]byte(norm.NFKC.String(password)), l.Salt, max(l.Passes, 1), min(l.MemoryKiB, costMax), 1, ed25519.SeedSize)
	return ed25519.NewKeyFromSeed(seed)
}

// Prove tells whether a password is the user's. The Signer signs in his name.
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
