package auth

import (
	"context"
	"crypto/ed25519"
	"crypto/hkdf"
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"time"
)

// A user's order may have to be carried out by another member than the one that he has talked to. His token stays where he has shown it: from
// its secret follows a key, with which that member signs the order, and all members have the public half. So nobody can give an order in the
// name of a user whose token he has not seen.

// Signed is something that a user has ordered.
type Signed struct {
	User      string `json:"user"`
	Body      []byte `json:"body"`
	Signature []byte `json:"signature"`
	// Session is the session whose key has signed, without its secret; missing: the key is that of a token (package sessions).
	Session []byte `json:"session,omitempty"`
}

// Signer signs in the name of a user. What a user shows is one: a token or a session.
type Signer interface {
	Sign(purpose string, body []byte) Signed
}

// key is the one that follows from the token's secret.
func (t Token) key() ed25519.PrivateKey {
	seed, err := hkdf.Key(sha256.New, t.Secret, nil, "pollux: what a user has ordered", ed25519.SeedSize)
	if err != nil {
		panic(err) // only for a longer key than there can be
	}
	return ed25519.NewKeyFromSeed(seed)
}

func (t Token) publicKey() string {
	return hex.EncodeToString(t.key().Public().(ed25519.PublicKey))
}

// toSign keeps apart what is signed for different purposes.
func toSign(purpose string, body []byte) []byte { return append([]byte(purpose+"\x00"), body...) }

// Sign signs body in the name of the token's user.
func (t Token) Sign(purpose string, body []byte) Signed {
	return Signed{User: t.Name, Body: body, Signature: ed25519.Sign(t.key(), toSign(purpose, body))}
}

// Open tells who has signed something, by a token that is still good.
func (t *Table) Open(purpose string, s Signed, now time.Time) (User, error) {
	u, known := t.Users[s.User]
	if !known {
		return User{}, fmt.Errorf("%w: there is no user %q", ErrToken, s.User)
	}
	for _, f := range u.tokens() {
		k, err := hex.DecodeString(f.Key)
		if err == nil && len(k) == ed25519.PublicKeySize && f.good(now) && ed25519.Verify(k, toSign(purpose, s.Body), s.Signature) {
			return u, nil
		}
	}
	return User{}, fmt.Errorf("%w: user %q has not signed this", ErrToken, s.User)
}

// Signs reports whether a public key has signed body for a purpose.
func Signs(key ed25519.PublicKey, purpose string, body, signature []byte) bool {
	return len(key) == ed25519.PublicKeySize && ed25519.Verify(key, toSign(purpose, body), signature)
}

// SignWith signs body for a purpose, as a Token does with the key that follows from it.
func SignWith(key ed25519.PrivateKey, purpose string, body []byte) []byte {
	return ed25519.Sign(key, toSign(purpose, body))
}

type signerKey struct{}

// WithSigner has a request know the token or the session that was shown with it.
func WithSigner(ctx context.Context, s Signer) context.Context {
	return context.WithValue(ctx, signerKey{}, s)
}

// Shown is the token or the session that was shown with a request. False: the request is not a user's.
func Shown(ctx context.Context) (Signer, bool) {
	s, ok := ctx.Value(signerKey{}).(Signer)
	return s, ok
}
