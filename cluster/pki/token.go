package pki

import (
	"bytes"
	"crypto/rand"
	"crypto/sha256"
	"crypto/subtle"
	"encoding/base64"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"time"
)

// ErrToken means that a join token is invalid. It deliberately does not reveal why.
var ErrToken = errors.New("the token is wrong, used up or expired; issue a new one")

// ErrTaken means that an active member has the token's name, and the joiner would replace it.
var ErrTaken = errors.New("a member with this name is active; remove it from the cluster, then issue another token")

const (
	tokenPrefix = "pollux1."
	secretBytes = 32
	// maxTokens limits the number of outstanding tokens.
	maxTokens = 64
)

// Token holds what a machine needs to join: the issuer's address, the CA fingerprint that authenticates the cluster,
// and a secret.
type Token struct {
	CAFingerprint string // hexadecimal SHA-256 of the CA's certificate
	Address       string // cluster address of the issuing host
	Secret        []byte
}

// String encodes the token, including its secret.
func (t Token) String() string {
	fp, _ := hex.DecodeString(t.CAFingerprint)
	return tokenPrefix + base64.RawURLEncoding.EncodeToString(slices.Concat(fp, t.Secret, []byte(t.Address)))
}

// ParseToken decodes a token.
func ParseToken(s string) (Token, error) {
	b64, ok := strings.CutPrefix(strings.TrimSpace(s), tokenPrefix)
	if !ok {
		return Token{}, fmt.Errorf("invalid join token: it does not begin with %q", tokenPrefix)
	}
	b, err := base64.RawURLEncoding.DecodeString(b64)
	if err != nil || len(b) <= sha256.Size+secretBytes || len(b) > 512 {
		return Token{}, errors.New("invalid join token: it is incomplete or was modified")
	}
	address := string(b[sha256.Size+secretBytes:])
	if _, err := netip.ParseAddrPort(address); err != nil {
		return Token{}, errors.New("invalid join token: it is incomplete or was modified")
	}
	return Token{
		CAFingerprint: hex.EncodeToString(b[:sha256.Size]),
		Secret:        b[sha256.Size : sha256.Size+secretBytes],
		Address:       address,
	}, nil
}

type storedToken struct {
	Hash    string    `json:"hash"` // hexadecimal SHA-256 of the secret
	Name    string    `json:"name"`
	Role    Role      `json:"role"`
	Expires time.Time `json:"expires"`
}

// tokenStore persists an issuer's outstanding tokens.
type tokenStore struct {
	path string
	mu   sync.Mutex
}

func (t *tokenStore) read(now time.Time) ([]storedToken, error) {
	b, err := os.ReadFile(t.path)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	if err != nil {
		return nil, err
	}
	var all []storedToken
	d := json.NewDecoder(bytes.NewReader(b))
	d.DisallowUnknownFields()
	if err := d.Decode(&all); err != nil {
		return nil, fmt.Errorf("%s: %w", t.path, err)
	}
	return slices.DeleteFunc(all, func(s storedToken) bool { return !now.Before(s.Expires) }), nil
}

func (t *tokenStore) write(all []storedToken) error {
	b, err := json.MarshalIndent(all, "", "  ")
	if err != nil {
		return fmt.Errorf("encode tokens: %w", err)
	}
	return writeFile(t.path, append(b, '\n'), 0o600)
}

// issue creates a secret for one machine, and invalidates any earlier token for the same name.
func (t *tokenStore) issue(name string, role Role, valid time.Duration) ([]byte, time.Time, error) {
	secret := make([]byte, secretBytes)
	rand.Read(secret)
	sum := sha256.Sum256(secret)
	now := time.Now()
	t.mu.Lock()
	defer t.mu.Unlock()
	all, err := t.read(now)
	if err != nil {
		return nil, time.Time{}, err
	}
	all = slices.DeleteFunc(all, func(s storedToken) bool { return s.Name == name })
	if len(all) >= maxTokens {
		return nil, time.Time{}, fmt.Errorf("%d tokens are outstanding; use some, or wait until they expire", len(all))
	}
	st := storedToken{Hash: hex.EncodeToString(sum[:]), Name: name, Role: role, Expires: now.Add(valid).UTC().Truncate(time.Second)}
	if err := t.write(append(all, st)); err != nil {
		return nil, time.Time{}, err
	}
	return secret, st.Expires, nil
}

// redeem durably removes a secret so that it cannot be reused.
func (t *tokenStore) redeem(secret []byte) (storedToken, error) {
	sum := sha256.Sum256(secret)
	want := []byte(hex.EncodeToString(sum[:]))
	t.mu.Lock()
	defer t.mu.Unlock()
	all, err := t.read(time.Now())
	if err != nil {
		return storedToken{}, err
	}
	i := slices.IndexFunc(all, func(s storedToken) bool { return subtle.ConstantTimeCompare([]byte(s.Hash), want) == 1 })
	if i < 0 {
		return storedToken{}, ErrToken
	}
	st := all[i]
	if err := t.write(slices.Delete(all, i, i+1)); err != nil {
		return storedToken{}, err
	}
	return st, nil
}

func newTokenStore(dir string) *tokenStore { return &tokenStore{path: filepath.Join(dir, tokensFile)} }
