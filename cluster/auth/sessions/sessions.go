// Package sessions implements login sessions that every member can verify without asking another. It is pure: the
// caller supplies the time and the signature checks.
//
// A session has its own key pair. The public key is in the grant, which is signed by the user's key if there is one
// (derived from the token or the password). The grant is in the lease, which a member signs after it has checked all
// the user's credentials. So a session cannot be forged without the user's secret, and the secret alone cannot bypass
// the other checks.
//
// The session's private key is known only to the client and the member that it connects to. It signs the operations
// that are forwarded to other members.
package sessions

import (
	"crypto/ed25519"
	"crypto/rand"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/pollux-ha/pollux/cluster/auth"
	"github.com/pollux-ha/pollux/cluster/pki"
)

const (
	// Prefix starts every encoded session.
	Prefix = "pollux-session1."
	// MaxLifetime is how long a session lasts, and IdleTimeout how long it lasts unused. A read-only session may be
	// granted for up to MaxKioskLifetime, and stays active while its page is open.
	MaxLifetime      = 12 * time.Hour
	MaxKioskLifetime = 366 * 24 * time.Hour
	IdleTimeout      = 30 * time.Minute
	// renewAfter is how much of IdleTimeout must pass before a lease is renewed.
	renewAfter = time.Minute
	// maxClockSkew is how far ahead the granting member's clock may be.
	maxClockSkew = 5 * time.Minute

	maxEncodedLen = 6 << 10

	purposeGrant = "pollux session grant 1"
	purposeLease = "pollux session lease 1"
)

var (
	// ErrSession means that a string is not a valid session.
	ErrSession = errors.New("invalid session: it is incomplete or was modified")
	// ErrEnded means that a session was once valid.
	ErrEnded = errors.New("the session has ended: log in again")
)

// Login methods.
const (
	ByToken     = "token"
	ByPassword  = "password"
	ByDirectory = "directory"
	ByProvider  = "provider"
)

// Grant is the immutable part of a session.
type Grant struct {
	ID   string `json:"id"`
	User string `json:"user"`
	// Way is the login method. It determines which signature is required.
	Way string `json:"way"`
	// Role is set if a directory or provider has supplied it. A local user has the role stored in the cluster.
	Role auth.Role `json:"role,omitempty"`
	Key  []byte    `json:"key"`
	// Begun and Ends are Unix times, by the granting member's clock.
	Begun int64 `json:"begun"`
	Ends  int64 `json:"ends"`
	// From is the client's address at login, and At the member that handled the login.
	From string `json:"from,omitempty"`
	At   string `json:"at,omitempty"`
	// Cluster is the fingerprint of the cluster's CA. A client sends the session only to members of that cluster.
	Cluster string `json:"cluster,omitempty"`
	// Seen is the granting member's log index at login. It orders the session against later revocations without relying
	// on clocks.
	Seen uint64 `json:"seen,omitempty"`
}

// lease is what a member signs.
type lease struct {
	Grant json.RawMessage `json:"grant"`
	// Word is the signature by the user's own key, if the user has one.
	Word  []byte `json:"word,omitempty"`
	Until int64  `json:"until"`
}

// Session is a session that was created or verified.
type Session struct {
	Grant
	// Until is when the session expires if it is not used.
	Until time.Time

	lease  lease
	signed pki.Signed
	key    ed25519.PrivateKey // nil if it was received without its secret
}

// SignFunc signs as a member, like pki.Identity.Sign.
type SignFunc func(purpose string, body []byte) (pki.Signed, error)

// New creates a session, which Renew must then sign. own signs in the user's name, and is nil if the user has no key.
func New(g Grant, own auth.Signer, now time.Time) (*Session, error) {
	public, private, err := ed25519.GenerateKey(rand.Reader)
	if err != nil {
		return nil, fmt.Errorf("create a session: %w", err)
	}
	g.ID, g.Key, g.Begun = strings.ToLower(rand.Text()), public, now.Unix()
	if g.Ends == 0 {
		g.Ends = now.Add(MaxLifetime).Unix()
	}
	b, err := json.Marshal(g)
	if err != nil {
		return nil, fmt.Errorf("create a session: %w", err)
	}
	s := &Session{Grant: g, key: private, lease: lease{Grant: b}}
	if own != nil {
		s.lease.Word = own.Sign(purposeGrant, b).Signature
	}
	return s, nil
}

// Renew extends the lease from now and signs it. The caller must have created or verified the session.
func (s *Session) Renew(seal SignFunc, now time.Time) error {
	l := s.lease
	l.Until = min(now.Add(IdleTimeout).Unix(), s.Ends)
	b, err := json.Marshal(l)
	if err != nil {
		return fmt.Errorf("renew a session: %w", err)
	}
	signed, err := seal(purposeLease, b)
	if err != nil {
		return fmt.Errorf("renew a session: %w", err)
	}
	s.lease, s.signed, s.Until = l, signed, time.Unix(l.Until, 0)
	return nil
}

// IsKiosk reports whether the session is for an unattended page that stays open.
func (s *Session) IsKiosk() bool { return time.Duration(s.Ends-s.Begun)*time.Second > MaxLifetime }

// NeedsRenewal reports whether a session that is used now should be renewed.
func (s *Session) NeedsRenewal(now time.Time) bool {
	return s.Until.Unix() < s.Ends && now.Add(IdleTimeout-renewAfter).After(s.Until)
}

type encodedSession struct {
	Lease pki.Signed `json:"lease"`
	Seed  []byte     `json:"seed,omitempty"`
}

// String returns the credential that the user presents. It includes the secret.
func (s *Session) String() string {
	b, _ := json.Marshal(encodedSession{s.signed, s.key.Seed()}) // cannot fail
	return Prefix + base64.RawURLEncoding.EncodeToString(b)
}

// ClusterOf returns the CA fingerprint in a session without verifying it, for clients.
func ClusterOf(shown string) (string, error) {
	var t encodedSession
	var l lease
	var g Grant
	b, err := base64.RawURLEncoding.DecodeString(strings.TrimPrefix(shown, Prefix))
	if err != nil || len(shown) > maxEncodedLen || json.Unmarshal(b, &t) != nil || json.Unmarshal(t.Lease.Body, &l) != nil || json.Unmarshal(l.Grant, &g) != nil || g.Cluster == "" {
		return "", ErrSession
	}
	return g.Cluster, nil
}

// Sign signs body in the name of the session's user.
func (s *Session) Sign(purpose string, body []byte) auth.Signed {
	public, _ := json.Marshal(encodedSession{Lease: s.signed})
	return auth.Signed{User: s.User, Body: body, Signature: auth.SignWith(s.key, purpose, body), Session: public}
}

// Verifier verifies sessions against a member's state.
type Verifier struct {
	// Open verifies a member's signature, like pki.Identity.Open.
	Open func(purpose string, s pki.Signed) (pki.Peer, error)
	// VerifyUser returns the user who has signed a grant, or whom a directory has vouched for. It returns an error if
	// the signature is invalid or the user can no longer log in that way.
	VerifyUser func(g Grant, purpose string, word auth.Signed) (auth.User, error)
	// Ended reports whether a session was ended early.
	Ended func(id string) bool
}

// Parse verifies the session that a user presents.
func (j Verifier) Parse(shown string, now time.Time) (*Session, auth.User, error) {
	b64, ok := strings.CutPrefix(shown, Prefix)
	if !ok || len(shown) > maxEncodedLen {
		return nil, auth.User{}, ErrSession
	}
	b, err := base64.RawURLEncoding.DecodeString(b64)
	if err != nil {
		return nil, auth.User{}, ErrSession
	}
	s, u, seed, err := j.open(b, now)
	if err != nil {
		return nil, auth.User{}, err
	}
	if len(seed) != ed25519.SeedSize {
		return nil, auth.User{}, ErrSession
	}
	s.key = ed25519.NewKeyFromSeed(seed)
	if !s.key.Public().(ed25519.PublicKey).Equal(ed25519.PublicKey(s.Key)) {
		return nil, auth.User{}, ErrSession
	}
	return s, u, nil
}

// Signer verifies a signature made with a session's key, and returns the user.
func (j Verifier) Signer(purpose string, signed auth.Signed, now time.Time) (auth.User, error) {
	s, u, _, err := j.open(signed.Session, now)
	if err != nil {
		return auth.User{}, err
	}
	if signed.User != s.User || !auth.VerifySignature(s.Key, purpose, signed.Body, signed.Signature) {
		return auth.User{}, fmt.Errorf("%w: user %q has not signed this", auth.ErrToken, signed.User)
	}
	return u, nil
}

func (j Verifier) open(b []byte, now time.Time) (*Session, auth.User, []byte, error) {
	refuse := func(err error) (*Session, auth.User, []byte, error) { return nil, auth.User{}, nil, err }
	var t encodedSession
	s := &Session{}
	if json.Unmarshal(b, &t) != nil {
		return refuse(ErrSession)
	}
	if _, err := j.Open(purposeLease, t.Lease); err != nil {
		if errors.Is(err, pki.ErrRevoked) {
			return refuse(fmt.Errorf("%w (the member that granted it has left the cluster)", ErrEnded))
		}
		return refuse(ErrSession)
	}
	if json.Unmarshal(t.Lease.Body, &s.lease) != nil || json.Unmarshal(s.lease.Grant, &s.Grant) != nil {
		return refuse(ErrSession)
	}
	s.signed, s.Until = t.Lease, time.Unix(s.lease.Until, 0)
	switch at := now.Unix(); {
	case s.Begun > now.Add(maxClockSkew).Unix():
		return refuse(fmt.Errorf("%w: the clock of this member is behind that of %s by %v", ErrEnded, s.At, time.Duration(s.Begun-at)*time.Second))
	case at >= s.lease.Until, at >= s.Ends, j.Ended(s.ID):
		return refuse(ErrEnded)
	}
	u, err := j.VerifyUser(s.Grant, purposeGrant, auth.Signed{User: s.User, Body: s.lease.Grant, Signature: s.lease.Word})
	if err != nil {
		return refuse(fmt.Errorf("%w (%w)", ErrEnded, err))
	}
	return s, u, t.Seed, nil
}
