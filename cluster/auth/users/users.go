// Package users manages the API's users and their tokens. Raft replicates the users to all members. Only the user holds
// the token itself.
package users

import (
	"context"
	"fmt"
	"sync"
	"time"

	"github.com/pollux-ha/pollux/cluster/auth"
	"github.com/pollux-ha/pollux/cluster/auth/sessions"
	"github.com/pollux-ha/pollux/cluster/consensus"
	"github.com/pollux-ha/pollux/cluster/operations"
	"github.com/pollux-ha/pollux/internal/errdefs"
	"github.com/pollux-ha/pollux/internal/names"
	"github.com/pollux-ha/pollux/internal/textfmt"
)

// Users creates, renews and removes users.
type Users struct {
	node          *consensus.Node
	caFingerprint string // embedded in each token, to identify the cluster to clients
	operators     *operations.Log

	codes        sync.Mutex       // held while a one-time code is consumed
	lastCodeStep map[string]int64 // time step of each user's last code on this member

	removing sync.Mutex // held from the check of a removal or change of role until it is applied

	pending pendingSessions
}

// New returns a member's Users. caFingerprint is that of the cluster's CA.
func New(node *consensus.Node, caFingerprint string, operators *operations.Log) *Users {
	return &Users{node: node, caFingerprint: caFingerprint, operators: operators}
}

// List returns the users, sorted by name.
func (s *Users) List() []auth.User { return s.node.Users() }

// Who returns the user that a token belongs to, or auth.ErrToken. It also fails if this member has not caught up since
// startup, because the user may have been removed meanwhile.
func (s *Users) Who(token string) (auth.User, error) {
	t, err := auth.ParseToken(token)
	if err != nil {
		return auth.User{}, err
	}
	if !s.node.Current() {
		return auth.User{}, fmt.Errorf("%w: this daemon has not reached the cluster since it started and does not know the users", consensus.ErrNoQuorum)
	}
	return s.node.Authenticate(t)
}

// purposeLogin is the purpose of the signature that a token makes at login.
const purposeLogin = "pollux login 1"

// ProveToken authenticates a login by token, and returns the user and the signer for the session. Its errors are those
// of Who, and ErrCodeRequired. It refuses a token whose key the cluster does not know, because no member could verify
// the session. Such a token is valid only for API requests.
func (s *Users) ProveToken(token string) (auth.User, auth.Signer, error) {
	u, err := s.Who(token)
	if err != nil {
		return u, nil, err
	}
	if s.RequiresCode(u) {
		return u, nil, ErrCodeRequired
	}
	t, err := auth.ParseToken(token)
	if err != nil {
		return u, nil, err
	}
	if _, err := s.node.SignedBy(purposeLogin, t.Sign(purposeLogin, nil)); err != nil {
		return u, nil, fmt.Errorf("%w: this token was created by an earlier version and can't start a session: an administrator can renew it with `pollux user renew %s`", errdefs.ErrRefused, textfmt.Shell(u.Name))
	}
	return u, t, nil
}

// Session verifies a presented session and returns its user. Its errors are those of Who, sessions.ErrSession and
// sessions.ErrEnded.
func (s *Users) Session(shown string) (*sessions.Session, auth.User, error) {
	if !s.node.Current() {
		return nil, auth.User{}, fmt.Errorf("%w: this daemon has not reached the cluster since it started and does not know the users", consensus.ErrNoQuorum)
	}
	session, u, err := s.node.Session(shown)
	switch {
	case err != nil:
		return nil, auth.User{}, err
	case s.pending.ended(session.ID):
		return nil, auth.User{}, sessions.ErrEnded
	case !s.node.SessionReplicated(session.ID):
		s.pending.add(session.Grant, false)
	}
	return session, u, nil
}

const (
	// maxTokenLifetime limits the lifetime of a token that expires. MaxOverlap limits how long a token stays valid
	// after its renewal.
	maxTokenLifetime = 100 * 365 * 24 * time.Hour
	MaxOverlap       = 90 * 24 * time.Hour
)

// checkExpires validates a token's expiry time. The zero time means never.
func (s *Users) checkExpires(expires time.Time) error {
	switch left := time.Until(expires); {
	case expires.IsZero():
		return nil
	case left <= 0:
		return fmt.Errorf("%w: the token's expiry date, %s, is in the past", errdefs.ErrRefused, expires.UTC().Format(time.DateTime))
	case left > maxTokenLifetime:
		return fmt.Errorf("%w: a token must expire within 100 years, not on %s", errdefs.ErrRefused, expires.UTC().Format(time.DateTime))
	}
	return s.node.CheckLevel(expiryLevel)
}

// expiryLevel is the log level that introduced token expiry, renewals and users' signing keys.
const expiryLevel = 2

// CheckAdd returns an error if the user cannot be created with a token that expires at the given time. The zero time
// means never.
func (s *Users) CheckAdd(name string, role auth.Role, expires time.Time) error {
	if err := names.User(name); err != nil {
		return errdefs.At("name", fmt.Errorf("%w: %w", errdefs.ErrRefused, err))
	}
	if !role.Valid() {
		return errUnknownRole(role)
	}
	if u, ok := s.user(name); ok {
		return errdefs.At("name", fmt.Errorf("%w: user %q already exists (%s); remove it first, or give it a new token: `pollux user renew %s`", errdefs.ErrRefused, name, u.Role, textfmt.Shell(name)))
	}
	return errdefs.At("expires", s.checkExpires(expires))
}

func (s *Users) user(name string) (auth.User, bool) {
	for _, u := range s.node.Users() {
		if u.Name == name {
			return u, true
		}
	}
	return auth.User{}, false
}

// Add creates a user. The token is not stored: if it is lost, renew it or remove the user.
func (s *Users) Add(ctx context.Context, name string, role auth.Role, expires time.Time, operator string) (auth.Token, auth.User, error) {
	if err := s.CheckAdd(name, role, expires); err != nil {
		return auth.Token{}, auth.User{}, err
	}
	token, u := auth.NewToken(s.caFingerprint, name, role, time.Now().Unix())
	if s.node.CheckLevel(expiryLevel) != nil {
		u.Key = ""
	}
	detail := map[string]any{"name": name, "role": string(role)}
	if !expires.IsZero() {
		u.ExpiresUnix, detail["expires"] = expires.Unix(), expires.UTC().Truncate(time.Second)
	}
	if err := s.operators.Record(ctx, operator, "", "add a user", detail); err != nil {
		return auth.Token{}, auth.User{}, err
	}
	return token, u, s.change(ctx, auth.Change{Add: &u, Operator: operations.Name(operator)})
}

// CheckRenew returns an error if the user cannot be given a new token.
func (s *Users) CheckRenew(name string, expires time.Time, overlap time.Duration) (auth.User, error) {
	u, err := s.Find(name)
	if err == nil && (overlap < 0 || overlap > MaxOverlap) {
		err = fmt.Errorf("%w: the old token can stay valid for 0 to %d days, not for %v", errdefs.ErrRefused, MaxOverlap/(24*time.Hour), overlap)
	}
	if err == nil {
		err = s.node.CheckLevel(expiryLevel)
	}
	if err == nil {
		err = s.checkExpires(expires)
	}
	return u, err
}

// Renew gives a user a new token that expires at the given time, or never if that is zero. The old token stays valid
// for overlap.
func (s *Users) Renew(ctx context.Context, name string, expires time.Time, overlap time.Duration, operator string) (auth.Token, auth.User, error) {
	u, err := s.CheckRenew(name, expires, overlap)
	if err != nil {
		return auth.Token{}, u, err
	}
	token, r := u.Renew(s.caFingerprint, time.Now(), expires, overlap)
	detail := map[string]any{"name": name, "role": string(u.Role), "former_until": time.Unix(r.FormerUnix, 0).UTC()}
	if !expires.IsZero() {
		detail["expires"] = expires.UTC().Truncate(time.Second)
	}
	if err := s.operators.Record(ctx, operator, "", "renew a user's token", detail); err != nil {
		return auth.Token{}, u, err
	}
	if err := s.change(ctx, auth.Change{Renew: &r, Operator: operations.Name(operator)}); err != nil {
		return auth.Token{}, u, err
	}
	u, _ = s.user(name)
	return token, u, nil
}

// Find returns a user, or a refusal if there is none of that name.
func (s *Users) Find(name string) (auth.User, error) {
	u, ok := s.user(name)
	if !ok {
		return u, fmt.Errorf("%w: there is no user %q", errdefs.ErrRefused, name)
	}
	return u, nil
}

// Remove removes a user. Once it returns, this member accepts no new request with the user's tokens. Other members stop
// as soon as they apply the removal.
func (s *Users) Remove(ctx context.Context, name, operator string) error {
	s.removing.Lock()
	defer s.removing.Unlock()
	u, remaining, err := s.CheckRemove(ctx, name)
	if err != nil {
		return err
	}
	if s.node.CheckLevel(6) != nil { // until level 6 only this member checks it
		remaining = nil
	}
	if err := s.operators.Record(ctx, operator, "", "remove a user", map[string]any{"name": name, "role": string(u.Role)}); err != nil {
		return err
	}
	if err := s.node.EndShadowedSessions(ctx, name, operations.Name(operator)); err != nil {
		return err
	}
	return s.change(ctx, auth.Change{Remove: &u, Remaining: remaining, Operator: operations.Name(operator)})
}

func (s *Users) change(ctx context.Context, c auth.Change) error {
	v, err := s.node.ChangeAccess(ctx, c)
	if err != nil {
		return err
	}
	return s.node.WaitVerdictApplied(ctx, v)
}
