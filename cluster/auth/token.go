package auth

import (
	"crypto/rand"
	"crypto/sha256"
	"crypto/subtle"
	"encoding/base64"
	"encoding/hex"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/pollux-ha/pollux/internal/textfmt"
)

const (
	tokenPrefix = "pollux-api1."
	hashBytes   = sha256.Size
	secretBytes = 32
	maxTokenLen = 256 // characters
)

// ErrToken means that a string is not a valid user token.
var ErrToken = errors.New("invalid user token: it is of another type, incomplete or modified")

// Token is a user's credential. It also identifies the cluster, so that a client can authenticate the server before
// sending the secret.
type Token struct {
	CAFingerprint string // hexadecimal SHA-256 of the CA's certificate
	Name          string
	Secret        []byte
}

// NewToken generates a token and the user that it belongs to.
func NewToken(caFingerprint, name string, role Role, nowUnix int64) (Token, User) {
	t := Token{CAFingerprint: caFingerprint, Name: name, Secret: make([]byte, secretBytes)}
	rand.Read(t.Secret) // never fails
	return t, User{Name: name, Role: role, Hash: hex.EncodeToString(t.hash()), CreatedUnix: nowUnix, Key: t.publicKey()}
}

// Renew generates the successor of the user's current token, which stays valid for overlap.
func (u User) Renew(caFingerprint string, now, expires time.Time, overlap time.Duration) (Token, Renewal) {
	t, next := NewToken(caFingerprint, u.Name, u.Role, 0)
	r := Renewal{Name: u.Name, Replaces: u.Hash, Hash: next.Hash, Key: next.Key, FormerUnix: now.Add(overlap).Unix(), AtUnix: now.Unix()}
	if !expires.IsZero() {
		r.ExpiresUnix = expires.Unix()
	}
	return t, r
}

func (t Token) hash() []byte {
	sum := sha256.Sum256(t.Secret)
	return sum[:]
}

// String encodes the token, including its secret, using only characters that RFC 6750 allows in a bearer token.
func (t Token) String() string {
	fp, _ := hex.DecodeString(t.CAFingerprint)
	return tokenPrefix + base64.RawURLEncoding.EncodeToString(slices.Concat(fp, t.Secret, []byte(t.Name)))
}

// ParseToken decodes a token.
func ParseToken(s string) (Token, error) {
	b64, ok := strings.CutPrefix(strings.TrimSpace(s), tokenPrefix)
	if !ok || len(s) > maxTokenLen {
		return Token{}, ErrToken
	}
	b, err := base64.RawURLEncoding.DecodeString(b64)
	if err != nil || len(b) <= hashBytes+secretBytes {
		return Token{}, ErrToken
	}
	t := Token{
		CAFingerprint: hex.EncodeToString(b[:hashBytes]), Secret: b[hashBytes : hashBytes+secretBytes],
		Name: string(b[hashBytes+secretBytes:]),
	}
	if !ValidName(t.Name) {
		return Token{}, ErrToken
	}
	return t, nil
}

// ExpiredError means that a token was once valid. It is returned only to a caller that has presented that token.
type ExpiredError struct {
	User User
	At   time.Time
	// Renewed is true if the user has a newer token.
	Renewed bool
}

func (e *ExpiredError) Unwrap() error { return ErrToken }

func (e *ExpiredError) Error() string {
	at := e.At.UTC().Format("2006-01-02 15:04 UTC")
	if e.Renewed {
		return fmt.Sprintf("this token of user %s expired on %s, after it was renewed: use the new one", e.User.Name, at)
	}
	return fmt.Sprintf("the token of user %s expired on %s: an administrator can renew it (`pollux user renew %s`)", e.User.Name, at, textfmt.Shell(e.User.Name))
}

// Who returns the user that a token belongs to. The error is ErrToken if there is none, and an *ExpiredError if the
// token has expired. Its running time depends on the token's user name, which is not secret, but not on the hashes.
func (t *Table) Who(token Token, now time.Time) (User, error) {
	u := t.Users[token.Name]
	shown := token.hash()
	is := func(hash string) bool {
		stored, err := hex.DecodeString(hash)
		known := err == nil && len(stored) == hashBytes
		if !known {
			stored = make([]byte, hashBytes)
		}
		return subtle.ConstantTimeCompare(stored, shown) == 1 && known
	}
	found := -1
	all := u.tokens()
	for i, f := range all {
		if is(f.Hash) {
			found = i
		}
	}
	switch {
	case found < 0:
		return User{}, ErrToken
	case !all[found].valid(now):
		return User{}, &ExpiredError{User: u, At: time.Unix(all[found].ExpiresUnix, 0), Renewed: found > 0}
	}
	return u, nil
}
