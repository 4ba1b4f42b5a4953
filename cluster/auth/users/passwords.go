package users

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"time"

	"github.com/pollux-ha/pollux/cluster/auth"
	"github.com/pollux-ha/pollux/cluster/auth/passwd"
	"github.com/pollux-ha/pollux/cluster/consensus"
	"github.com/pollux-ha/pollux/cluster/operations"
	"github.com/pollux-ha/pollux/cluster/raftstate/docstore"
	"github.com/pollux-ha/pollux/internal/errdefs"
)

// ErrLogin means that the name, password or one-time code is wrong, without revealing which.
var ErrLogin = errors.New("the name, the password or the one-time code is wrong")

// ErrCodeRequired refuses a token where only a login with a one-time code is enough.
var ErrCodeRequired = errdefs.Errorf("this user must give a one-time code, so the token is valid only for API requests: log in with the password and a code")

// usedCodeKind is the kind of the documents that record each user's last one-time code.
const usedCodeKind = "used-code"

type usedCode struct {
	Step int64 `json:"step"`
	// Mark is random, so that if two members accept the same code concurrently, one of their writes is refused.
	Mark string `json:"mark"`
}

// codeCommitTimeout bounds the wait to commit that a code was used. Without a quorum only this member records it.
const codeCommitTimeout = 3 * time.Second

// login returns the stored password record of a user, its document, and whether the user has one.
func (s *Users) login(u auth.User) (passwd.Login, docstore.Document, bool) {
	d := s.node.Document(passwd.Kind, u.Name)
	if d.Version == 0 {
		return passwd.Login{}, d, false
	}
	l, err := docstore.Read[passwd.Login](d)
	return l, d, err == nil && l.Of == u.Origin()
}

// LoginMethods reports whether a user has a token and a password, and whether the password needs a one-time code.
func (s *Users) LoginMethods(u auth.User) (token, password, code bool) {
	l, _, has := s.login(u)
	return u.HasToken(), has, has && len(l.Secret) > 0
}

// RequiresCode reports whether a user must give a one-time code to log in.
func (s *Users) RequiresCode(u auth.User) bool {
	l, _, _ := s.login(u)
	return !s.Policy().AllowsToken(u, l)
}

// AddWithPassword creates a user who has a password but no token yet.
func (s *Users) AddWithPassword(ctx context.Context, name string, role auth.Role, password, operator string) (auth.User, error) {
	if err := errors.Join(s.CheckAdd(name, role, time.Time{}), s.CheckPassword(name, password)); err != nil {
		return auth.User{}, err
	}
	_, u := auth.NewToken(s.caFingerprint, name, role, time.Now().Unix())
	u.ExpiresUnix = u.CreatedUnix // the token is discarded
	detail := map[string]any{"name": name, "role": string(role), "password": true}
	if err := s.operators.Record(ctx, operator, "", "add a user", detail); err != nil {
		return u, err
	}
	if err := s.change(ctx, auth.Change{Add: &u, Operator: operations.Name(operator)}); err != nil {
		return u, err
	}
	_, d, _ := s.login(u)
	if err := s.post(ctx, d, passwd.New(u, password, passwd.DefaultCost, time.Now()), operator); err != nil {
		return u, fmt.Errorf("the user was created without a password; `pollux user password` sets one: %w", err)
	}
	return u, nil
}

// CheckPassword returns an error if the user cannot be given this password.
func (s *Users) CheckPassword(name, password string) error {
	if err := passwd.CheckPassword(name, password); err != nil {
		return fmt.Errorf("%w: %w", errdefs.ErrRefused, err)
	}
	return s.node.CheckLevel(expiryLevel)
}

// SetPassword sets or changes a user's password, which ends the sessions started with the previous one. The secret for
// one-time codes is kept.
func (s *Users) SetPassword(ctx context.Context, name, password, operator string) (auth.User, error) {
	u, err := s.Find(name)
	if err == nil {
		err = s.CheckPassword(name, password)
	}
	if err == nil {
		err = s.operators.Record(ctx, operator, "", "set a user's password", map[string]any{"name": name})
	}
	if err != nil {
		return u, err
	}
	l := passwd.New(u, password, passwd.DefaultCost, time.Now())
	old, d, has := s.login(u)
	if has {
		l.Secret = old.Secret
	}
	return u, s.post(ctx, d, l, operator)
}

// PasswordSigner verifies a user's password and returns the signer derived from it.
func (s *Users) PasswordSigner(u auth.User, password string) (auth.Signer, error) {
	l, _, has := s.login(u)
	own, ok := l.Prove(u.Name, password)
	if !has || !ok {
		return nil, ErrLogin
	}
	return own, nil
}

// CheckCodes returns an error if one-time codes cannot be enabled for a user.
func (s *Users) CheckCodes(name string) (auth.User, error) {
	u, err := s.Find(name)
	if err != nil {
		return u, err
	}
	if _, _, has := s.login(u); !has {
		return u, noPassword(name)
	}
	return u, nil
}

func noPassword(name string) error {
	return fmt.Errorf("%w: user %q has no password, which one-time codes require", errdefs.ErrRefused, name)
}

// SetCodes enables one-time codes for a user with a new secret, or disables them if off is true.
func (s *Users) SetCodes(ctx context.Context, name string, off bool, operator string) (secret []byte, err error) {
	if !off {
		secret = passwd.NewSecret()
	}
	return secret, s.SetSecret(ctx, name, secret, "", operator)
}

// SetSecret sets a user's secret for one-time codes. An empty secret disables them. Any change ends the user's
// sessions, which may be on a lost phone, except the one with the ID verified.
func (s *Users) SetSecret(ctx context.Context, name string, secret []byte, verified, operator string) error {
	u, err := s.Find(name)
	if err != nil {
		return err
	}
	l, d, has := s.login(u)
	if !has {
		return noPassword(name)
	}
	what, had := "ask a user for one-time codes", len(l.Secret) > 0
	if l.Secret = secret; len(secret) == 0 {
		what = "ask a user for no one-time codes"
	}
	if err := s.operators.Record(ctx, operator, "", what, map[string]any{"name": name}); err != nil {
		return err
	}
	if err := s.post(ctx, d, l, operator); err != nil || len(secret) == 0 && !had {
		return err
	}
	s.endAll(ctx, s.Sessions(), name, verified, operator)
	return nil
}

// post replaces old, the document that l was derived from. It is refused if the document has changed since.
func (s *Users) post(ctx context.Context, old docstore.Document, l passwd.Login, operator string) error {
	return s.node.Post(ctx, old, l, operations.Name(operator))
}

// Prove authenticates a name, password and one-time code. Its cost does not depend on whether the user exists. The
// error is ErrLogin unless this member has not caught up.
func (s *Users) Prove(ctx context.Context, name, password, code string) (auth.User, auth.Signer, error) {
	if !s.node.Current() {
		return auth.User{}, nil, fmt.Errorf("%w: this daemon has not reached the cluster since it started and does not know the users", consensus.ErrNoQuorum)
	}
	u, known := s.user(name)
	l, _, has := s.login(u)
	if !known || !has {
		l = passwd.Login{Cost: passwd.DefaultCost, Salt: make([]byte, 16)}
	}
	own, ok := l.Prove(name, password)
	if !ok || !known || !has {
		return auth.User{}, nil, ErrLogin
	}
	if len(l.Secret) > 0 {
		if err := s.useCode(ctx, name, l.Secret, code); err != nil {
			return auth.User{}, nil, err
		}
	}
	return u, own, nil
}

// useCode consumes a one-time code, so that it is accepted only once in the whole cluster.
func (s *Users) useCode(ctx context.Context, name string, secret []byte, code string) error {
	s.codes.Lock()
	defer s.codes.Unlock()
	d := s.node.Document(usedCodeKind, name)
	last, _ := docstore.Read[usedCode](d) // zero if there is none
	step, ok := passwd.CheckCode(secret, code, max(last.Step, s.lastCodeStep[name]), time.Now())
	if !ok {
		return ErrLogin
	}
	if s.lastCodeStep == nil {
		s.lastCodeStep = map[string]int64{}
	}
	s.lastCodeStep[name] = step
	ctx, cancel := context.WithTimeout(ctx, codeCommitTimeout)
	defer cancel()
	err := s.node.Post(ctx, d, usedCode{step, rand.Text()}, "")
	if errors.Is(err, errdefs.ErrRefused) { // another member has accepted a code concurrently
		return ErrLogin
	}
	return nil
}
