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

// ErrLogin says that a name, a password or a one-time code is wrong, and not which of them.
var ErrLogin = errors.New("the name, the password or the one-time code is wrong")

// ErrCodeRequired refuses a token where only a login with a one-time code is enough.
var ErrCodeRequired = errdefs.Errorf("this user must give a one-time code, so the token is valid only for API requests: log in with the password and a code")

// usedCodeKind are the documents that say which one-time code was the last that a user has shown.
const usedCodeKind = "used-code"

type usedCode struct {
	Step int64 `json:"step"`
	// Mark is another one each time. Of two members that take the same code at the same moment, one is refused.
	Mark string `json:"mark"`
}

// codeTime bounds the wait for the others to know that a code was used. Without a majority this member alone knows.
const codeTime = 3 * time.Second

// login finds what the cluster keeps of a user's password.
func (s *Users) login(u auth.User) (passwd.Login, docstore.Document, bool) {
	d := s.node.Document(passwd.Kind, u.Name)
	if d.Version == 0 {
		return passwd.Login{}, d, false
	}
	l, err := docstore.Read[passwd.Login](d)
	return l, d, err == nil && l.Of == u.Origin()
}

// Ways tells how a user can log in: with a token, with a password, and whether a one-time code is asked for then.
func (s *Users) Ways(u auth.User) (token, password, code bool) {
	l, _, has := s.login(u)
	return u.HasToken(), has, has && len(l.Secret) > 0
}

// RequiresCode reports whether a user must give a one-time code to log in.
func (s *Users) RequiresCode(u auth.User) bool {
	_, _, code := s.Ways(u)
	return code
}

// AddWithPassword makes a user who has a password, and no token until he is given one.
func (s *Users) AddWithPassword(ctx context.Context, name string, role auth.Role, password, operator string) (auth.User, error) {
	if err := errors.Join(s.CheckAdd(name, role, time.Time{}), s.CheckPassword(name, password)); err != nil {
		return auth.User{}, err
	}
	_, u := auth.NewToken(s.caFingerprint, name, role, time.Now().Unix())
	u.ExpiresUnix = u.CreatedUnix // nobody has it
	detail := map[string]any{"name": name, "role": string(role), "password": true}
	if err := s.operators.Record(ctx, operator, "", "add a user", detail); err != nil {
		return u, err
	}
	if err := s.change(ctx, auth.Change{Add: &u, Operator: operations.Name(operator)}); err != nil {
		return u, err
	}
	_, d, _ := s.login(u)
	if err := s.post(ctx, d, passwd.New(u, password, passwd.UsualCost, time.Now()), operator); err != nil {
		return u, fmt.Errorf("the user was created without a password; `pollux user password` sets one: %w", err)
	}
	return u, nil
}

// CheckPassword says why a user can't have a password.
func (s *Users) CheckPassword(name, password string) error {
	if err := passwd.CheckPassword(name, password); err != nil {
		return fmt.Errorf("%w: %w", errdefs.ErrRefused, err)
	}
	return s.node.CheckLevel(lifeLevel)
}

// SetPassword gives a user a password, or another one. It ends the sessions that were begun with the one before. One-time codes stay.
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
	l := passwd.New(u, password, passwd.UsualCost, time.Now())
	old, d, has := s.login(u)
	if has {
		l.Secret = old.Secret
	}
	return u, s.post(ctx, d, l, operator)
}

// Own is the signer that follows from a user's password.
func (s *Users) Own(u auth.User, password string) (auth.Signer, error) {
	l, _, has := s.login(u)
	own, ok := l.Prove(u.Name, password)
	if !has || !ok {
		return nil, ErrLogin
	}
	return own, nil
}

// CheckCodes says why a user can't be asked for one-time codes.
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

// SetCodes has a user be asked for one-time codes, which follow from a new secret; or, where off says so, for none any more.
func (s *Users) SetCodes(ctx context.Context, name string, off bool, operator string) (secret []byte, err error) {
	if !off {
		secret = passwd.NewSecret()
	}
	return secret, s.SetSecret(ctx, name, secret, "", operator)
}

// SetSecret has a user be asked for the one-time codes that follow from a secret; without one for none any more. A new secret ends the
// user's sessions, except the one with the ID verified, which has given a code of that secret.
func (s *Users) SetSecret(ctx context.Context, name string, secret []byte, verified, operator string) error {
	u, err := s.Find(name)
	if err != nil {
		return err
	}
	l, d, has := s.login(u)
	if !has {
		return noPassword(name)
	}
	what := "ask a user for one-time codes"
	if l.Secret = secret; len(secret) == 0 {
		what = "ask a user for no one-time codes"
	}
	if err := s.operators.Record(ctx, operator, "", what, map[string]any{"name": name}); err != nil {
		return err
	}
	if err := s.post(ctx, d, l, operator); err != nil || len(secret) == 0 {
		return err
	}
	s.endOtherSessions(ctx, name, verified, operator)
	return nil
}

// post replaces old, the document from which l was made: if somebody has changed it since, l does not know of that, and is refused.
func (s *Users) post(ctx context.Context, old docstore.Document, l passwd.Login, operator string) error {
	return s.node.Post(ctx, old, l, operations.Name(operator))
}

// Prove finds the user of a name and a password. What it costs does not depend on whether there is such a user. The error is ErrLogin unless
// this member can't tell.
func (s *Users) Prove(ctx context.Context, name, password, code string) (auth.User, auth.Signer, error) {
	if !s.node.Current() {
		return auth.User{}, nil, fmt.Errorf("%w: this daemon has not reached the cluster since it started and does not know the users", consensus.ErrNoQuorum)
	}
	u, known := s.user(name)
	l, _, has := s.login(u)
	if !known || !has {
		l = passwd.Login{Cost: passwd.UsualCost, Salt: make([]byte, 16)}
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

// useCode takes a one-time code once, whatever member it is shown to.
func (s *Users) useCode(ctx context.Context, name string, secret []byte, code string) error {
	s.codes.Lock()
	defer s.codes.Unlock()
	d := s.node.Document(usedCodeKind, name)
	last, _ := docstore.Read[usedCode](d) // none: 0
	step, ok := passwd.CheckCode(secret, code, max(last.Step, s.used[name]), time.Now())
	if !ok {
		return ErrLogin
	}
	if s.used == nil {
		s.used = map[string]int64{}
	}
	s.used[name] = step
	ctx, cancel := context.WithTimeout(ctx, codeTime)
	defer cancel()
	err := s.node.Post(ctx, d, usedCode{step, rand.Text()}, "")
	if errors.Is(err, errdefs.ErrRefused) { // another member has taken one at the same moment
		return ErrLogin
	}
	return nil
}
