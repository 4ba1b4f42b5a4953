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

// A user's operation may have to run on a member other than the one that received the request. The token is not
// forwarded. Instead the receiving member derives a key from the token's secret and signs the operation with it, and
// all members have the public key. So no member can act in the name of a user whose token it has not seen.

// Signed is a request signed in a user's name.
type Signed struct {
	User      string `json:"user"`
	Body      []byte `json:"body"`
	Signature []byte `json:"signature"`
	// Session is the session whose key made the signature, without its secret (see package sessions). It is empty if a
	// token's key did.
	Session []byte `json:"session,omitempty"`
}

// Signer signs in a user's name. Tokens and sessions implement it.
type Signer interface {
	Sign(purpose string, body []byte) Signed
}

// key derives the signing key from the token's secret.
func (t Token) key() ed25519.PrivateKey {
	seed, err := hkdf.Key(sha256.New, t.Secret, nil, "pollux: what a user has ordered", ed25519.SeedSize)
	if err != nil {
		panic(err) // fails only if the requested key is too long
	}
	return ed25519.NewKeyFromSeed(seed)
}

func (t Token) publicKey() string {
	return hex.EncodeToString(t.key().Public().(ed25519.PublicKey))
}

// signedMessage prefixes body with its purpose, for domain separation.
func signedMessage(purpose string, body []byte) []byte {
	return append([]byte(purpose+"\x00"), body...)
}

// Sign signs body in the name of the token's user.
func (t Token) Sign(purpose string, body []byte) Signed {
	return Signed{User: t.Name, Body: body, Signature: ed25519.Sign(t.key(), signedMessage(purpose, body))}
}

// Open verifies a signature against the user's unexpired tokens, and returns the user.
func (t *Table) Open(purpose string, s Signed, now time.Time) (User, error) {
	u, known := t.Users[s.User]
	if !known {
		return User{}, fmt.Errorf("%w: there is no user %q", ErrToken, s.User)
	}
	for _, f := range u.tokens() {
		k, err := hex.DecodeString(f.Key)
		if err == nil && len(k) == ed25519.PublicKeySize && f.valid(now) && ed25519.Verify(k, signedMessage(purpose, s.Body), s.Signature) {
			return u, nil
		}
	}
	return User{}, fmt.Errorf("%w: user %q has not signed this", ErrToken, s.User)
}

// VerifySignature reports whether key has signed body for the given purpose.
func VerifySignature(key ed25519.PublicKey, purpose string, body, signature []byte) bool {
	return len(key) == ed25519.PublicKeySize && ed25519.Verify(key, signedMessage(purpose, body), signature)
}

// SignWith signs body for a purpose, as Token.Sign does with its derived key.
func SignWith(key ed25519.PrivateKey, purpose string, body []byte) []byte {
	return ed25519.Sign(key, signedMessage(purpose, body))
}

type signerKey struct{}

// WithSigner returns a context that carries the token or session presented with a request.
func WithSigner(ctx context.Context, s Signer) context.Context {
	return context.WithValue(ctx, signerKey{}, s)
}

// SignerFrom returns the token or session presented with a request. It returns false if the request is not a user's.
func SignerFrom(ctx context.Context) (Signer, bool) {
	s, ok := ctx.Value(signerKey{}).(Signer)
	return s, ok
}
