// Package sessions is how a user who has logged in is known afterwards, by every member of the cluster and without asking another one. It is
// pure: times and the means to check signatures come from the caller.
//
// A session has a key of its own. Its public half stands in the grant, which the user's own key has signed, where he has one (that of his
// token, or the one that follows from his password), and in the lease, which a member has signed after it had checked all that he had to show.
// Nobody can therefore make a session for a user whose secret he has not seen, and nobody who has only the secret can leave out the rest.
//
// The session's secret stays with whoever uses it and with the member that he talks to. Orders that go to another member are signed with it.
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
	// Prefix begins the text of every session.
	Prefix = "pollux-session1."
	// Longest is how long a session lasts, and Idle how long it lasts without being used. Where nothing can be changed by it, it may be granted
	// for longer, up to ScreenLongest, and goes on for as long as its page is open.
	Longest       = 12 * time.Hour
	ScreenLongest = 366 * 24 * time.Hour
	Idle          = 30 * time.Minute
	// renewAfter is how much of the idle time has to be over before a lease is renewed.
	renewAfter = time.Minute
	// skew is how far ahead the clock of the member that has granted a session may be.
	skew = 5 * time.Minute

	textMax = 6 << 10

	purposeGrant = "pollux session grant 1"
	purposeLease = "pollux session lease 1"
)

var (
	// ErrSession says that a text is no session.
	ErrSession = errors.New("invalid session: it is incomplete or was modified")
	// ErrEnded says that a session was good once.
	ErrEnded = errors.New("the session has ended: log in again")
)

// Ways to log in.
const (
	ByToken     = "token"
	ByPassword  = "password"
	ByDirectory = "directory"
	ByProvider  = "provider"
)

// Grant is what stays the same for as long as a session lasts.
type Grant struct {
	ID   string `json:"id"`
	User string `json:"user"`
	// Way is how the user has logged in. It says whose signature there has to be.
	Way string `json:"way"`
	// Role is the user's, where a directory or a provider has named it. Users that the cluster knows have the role that it knows.
	Role auth.Role `json:"role,omitempty"`
	Key  []byte    `json:"key"`
	// Begun and Ends are seconds since 1970, by the clock of the member that has granted it.
	Begun int64 `json:"begun"`
	Ends  int64 `json:"ends"`
	// From is the address from which the user has logged in, and At the member where.
	From string `json:"from,omitempty"`
	At   string `json:"at,omitempty"`
	// Cluster is the fingerprint of the cluster's CA: a client shows the session to members of that cluster alone.
	Cluster string `json:"cluster,omitempty"`
	// Seen is the index of the log that this member had reached. It tells whether something was ended since, whatever clocks say.
	Seen uint64 `json:"seen,omitempty"`
}

// lease is what a member signs.
type lease struct {
	Grant json.RawMessage `json:"grant"`
	// Word is the signature of the user's own key; missing where he has none.
	Word  []byte `json:"word,omitempty"`
	Until int64  `json:"until"`
}

// Session is one that was opened or made.
type Session struct {
	Grant
	// Until is when it ends if it is not used.
	Until time.Time

	lease  lease
	signed pki.Signed
	key    ed25519.PrivateKey // nil: it came without its secret
}

// Seal signs something as a member, as pki.Identity does.
type Seal func(purpose string, body []byte) (pki.Signed, error)

// New makes a session that has to be sealed. own signs in the name of the user; nil: he has no key.
func New(g Grant, own auth.Signer, now time.Time) (*Session, error) {
	public, private, err := ed25519.GenerateKey(rand.Reader)
	if err != nil {
		return nil, fmt.Errorf("create a session: %w", err)
	}
	g.ID, g.Key, g.Begun = strings.ToLower(rand.Text()), public, now.Unix()
	if g.Ends == 0 {
		g.Ends = now.Add(Longest).Unix()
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

// Renew has a member say that the session was used now. The caller has opened or made it.
func (s *Session) Renew(seal Seal, now time.Time) error {
	l := s.lease
	l.Until = min(now.Add(Idle).Unix(), s.Ends)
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

// OfScreen reports that the session is for a page that stays open, and which nobody uses.
func (s *Session) OfScreen() bool { return time.Duration(s.Ends-s.Begun)*time.Second > Longest }

// Stale reports that a session which is used now should be renewed.
func (s *Session) Stale(now time.Time) bool {
	return s.Until.Unix() < s.Ends && now.Add(Idle-renewAfter).After(s.Until)
}

type text struct {
	Lease pki.Signed `json:"lease"`
	Seed  []byte     `json:"seed,omitempty"`
}

// String is what the user shows. It holds the secret.
func (s *Session) String() string {
	b, _ := json.Marshal(text{s.signed, s.key.Seed()}) // which can't fail
	return Prefix + base64.RawURLEncoding.EncodeToString(b)
}

// ClusterOf tells for which cluster a session is, as a client that can't judge it needs to know.
func ClusterOf(shown string) (string, error) {
	var t text
	var l lease
	var g Grant
	b, err := base64.RawURLEncoding.DecodeString(strings.TrimPrefix(shown, Prefix))
	if err != nil || len(shown) > textMax || json.Unmarshal(b, &t) != nil || json.Unmarshal(t.Lease.Body, &l) != nil || json.Unmarshal(l.Grant, &g) != nil || g.Cluster == "" {
		return "", ErrSession
	}
	return g.Cluster, nil
}

// Sign signs body in the name of the session's user.
func (s *Session) Sign(purpose string, body []byte) auth.Signed {
	public, _ := json.Marshal(text{Lease: s.signed})
	return auth.Signed{User: s.User, Body: body, Signature: auth.SignWith(s.key, purpose, body), Session: public}
}

// Judge is what a member knows of sessions.
type Judge struct {
	// Open verifies what a member has signed, as pki.Identity does.
	Open func(purpose string, s pki.Signed) (pki.Peer, error)
	// Own finds the user who has signed a grant, or whom a directory has named. Its error says that he has not, or can't log in that way any more.
	Own func(g Grant, purpose string, word auth.Signed) (auth.User, error)
	// Ended reports that a session was ended before its time.
	Ended func(id string) bool
}

// Parse opens the text that a user shows.
func (j Judge) Parse(shown string, now time.Time) (*Session, auth.User, error) {
	b64, ok := strings.CutPrefix(shown, Prefix)
	if !ok || len(shown) > textMax {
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

// Signer tells who has signed something with the key of a session.
func (j Judge) Signer(purpose string, signed auth.Signed, now time.Time) (auth.User, error) {
	s, u, _, err := j.open(signed.Session, now)
	if err != nil {
		return auth.User{}, err
	}
	if signed.User != s.User || !auth.Signs(s.Key, purpose, signed.Body, signed.Signature) {
		return auth.User{}, fmt.Errorf("%w: user %q has not signed this", auth.ErrToken, signed.User)
	}
	return u, nil
}

func (j Judge) open(b []byte, now time.Time) (*Session, auth.User, []byte, error) {
	refuse := func(err error) (*Session, auth.User, []byte, error) { return nil, auth.User{}, nil, err }
	var t text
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
	case s.Begun > now.Add(skew).Unix():
		return refuse(fmt.Errorf("%w: the clock of this member is behind that of %s by %v", ErrEnded, s.At, time.Duration(s.Begun-at)*time.Second))
	case at >= s.lease.Until, at >= s.Ends, j.Ended(s.ID):
		return refuse(ErrEnded)
	}
	u, err := j.Own(s.Grant, purposeGrant, auth.Signed{User: s.User, Body: s.lease.Grant, Signature: s.lease.Word})
	if err != nil {
		return refuse(fmt.Errorf("%w (%w)", ErrEnded, err))
	}
	return s, u, t.Seed, nil
}
