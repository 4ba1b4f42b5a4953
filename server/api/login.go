package api

import (
	"context"
	"errors"
	"net"
	"net/http"
	"time"

	"go.uber.org/zap"

	"github.com/pollux-ha/pollux/cluster/auth"
	"github.com/pollux-ha/pollux/cluster/auth/sessions"
	"github.com/pollux-ha/pollux/cluster/auth/sso"
	"github.com/pollux-ha/pollux/cluster/auth/users"
	"github.com/pollux-ha/pollux/console"
	"github.com/pollux-ha/pollux/internal/throttle"
)

const (
	// Rate limit for wrong passwords per address and name, so that attempts from elsewhere can't lock a user out.
	// Members don't share their counts, so each allows only its share.
	passwordPerSecond, passwordBurst = 0.1, 15
	// An address may be a whole site behind a proxy or NAT. After this many wrong passwords from it, for any names,
	// further attempts are paced instead of rejected. A user with the right password only waits briefly.
	loginPerSecond, loginBurst = 1, 60
	maxShares                  = 5
	// Verifying a password costs CPU and memory, so concurrent checks are limited. An attempt that waits longer than
	// loginWait is rejected.
	maxConcurrentHashes = 2
	loginWait           = 10 * time.Second
	// sessionPostTimeout limits the wait for a new session to be replicated.
	sessionPostTimeout = 3 * time.Second
	// maxUserSessions limits the sessions of a user. The oldest ones are ended.
	maxUserSessions = 32
)

// attempts rate-limits logins.
type attempts struct {
	known            *knownBrowsers
	addresses, names *throttle.Limiter
	hashSlots        chan struct{}
}

func newAttempts() attempts {
	return attempts{
		known: newKnownBrowsers(), hashSlots: make(chan struct{}, maxConcurrentHashes),
		addresses: throttle.New(loginPerSecond, loginBurst, maxTrackedAddresses), names: throttle.New(passwordPerSecond, passwordBurst, maxTrackedAddresses),
	}
}

// take returns how long an address must wait before it may try a name. If it must wait, nothing is charged. refund
// undoes the charge for an attempt that was not wrong.
func (a *attempts) take(from, name string, shares int, now time.Time) (wait time.Duration, refund func()) {
	shares = min(max(shares, 1), maxShares)
	both := from + " " + name
	return a.names.TakeN(both, shares, now), func() { a.names.RefundN(both, shares) }
}

// pace waits until an attempt from an address may be checked. refund undoes the charge.
func (a *attempts) pace(ctx context.Context, from string, shares int, now func() time.Time) (refund func(), err error) {
	shares = min(max(shares, 1), maxShares)
	ctx, cancel := context.WithTimeout(ctx, loginWait)
	defer cancel()
	for {
		wait := a.addresses.TakeN(from, shares, now())
		if wait == 0 {
			return func() { a.addresses.RefundN(from, shares) }, nil
		}
		if !throttle.Sleep(ctx, wait) {
			return nil, tooMany(loginWait, "wrong passwords from %s", from)
		}
	}
}

// acquireHashSlot waits until another password may be verified.
func (a *attempts) acquireHashSlot(ctx context.Context) (done func(), err error) {
	ctx, cancel := context.WithTimeout(ctx, loginWait)
	defer cancel()
	select {
	case a.hashSlots <- struct{}{}:
		return func() { <-a.hashSlots }, nil
	case <-ctx.Done():
		return nil, tooMany(loginWait, "concurrent logins")
	}
}

// proof is an authenticated user.
type proof struct {
	user auth.User
	way  string
	own  auth.Signer // nil if the user has no key
	// browser is true if the session is kept in a cookie.
	browser bool
}

func (s *Server) login(r *http.Request) (any, error) {
	q, err := read[console.LoginRequest](r)
	if err != nil {
		return nil, err
	}
	if q.Cookie && !sameSite(r) { // prevents login CSRF
		return nil, errCrossSite(r)
	}
	session, u, err := s.openSession(r, q)
	if err != nil {
		return nil, err
	}
	response := asSession(session, u)
	response.NeedsCodes = s.guard.lacksCodes(u)
	if q.Cookie {
		return withCookie{response, session}, nil
	}
	return console.LoggedIn{Session: response, Token: session.String()}, nil
}

// openSession verifies the credentials and creates a session.
func (s *Server) openSession(r *http.Request, q console.LoginRequest) (*sessions.Session, auth.User, error) {
	p, err := s.check(r, q)
	if err != nil {
		return nil, auth.User{}, err
	}
	if wait := s.guard.users.Take(p.user.Name, s.guard.now()); wait > 0 { // each session is work for all members
		return nil, auth.User{}, tooMany(wait, "requests of user %s", p.user.Name)
	}
	p.browser = q.Cookie
	return s.createSession(r, p)
}

// check verifies the credentials, subject to the rate limits.
func (s *Server) check(r *http.Request, q console.LoginRequest) (proof, error) {
	if q.Token == "" && (q.Name == "" || q.Password == "") {
		return proof{}, console.Errorf(console.CodeInvalid, "enter a name and a password, or a token")
	}
	from, shares := addressOf(r), len(s.d.Node().Members())
	refuse := func(wait time.Duration) (proof, error) {
		s.guard.refusals.anonymousDigest.Skip(from, s.loginRejection(r, q, from))
		return proof{}, tooMany(wait, "attempts to log in from %s", from)
	}
	if q.Token != "" { // tokens can't be guessed, so a valid one bypasses the limits
		p, err := s.verifyCredentials(r.Context(), q)
		if !errors.Is(err, auth.ErrToken) {
			return p, err
		}
		if wait, _ := s.attempts.take(from, "", shares, s.guard.now()); wait > 0 {
			return refuse(wait)
		}
		s.guard.refusals.anonymous(from, s.loginRejection(r, q, from), s.guard.now())
		return p, &console.Error{Code: console.CodeUnauthorized, Message: err.Error()}
	}
	place := s.attempts.known.limitKey(r, q.Name, from)
	wait, refundName := s.attempts.take(place, q.Name, shares, s.guard.now())
	if wait > 0 {
		return refuse(wait)
	}
	refundPace, err := s.attempts.pace(r.Context(), place, shares, s.guard.now)
	if err != nil {
		refundName()
		return proof{}, err
	}
	refund := func() { refundName(); refundPace() }
	p, err := s.verifyCredentials(r.Context(), q)
	switch {
	case errors.Is(err, sso.ErrNoRole):
		err = console.Errorf(console.CodeForbidden, "%v", err)
	case errors.Is(err, sso.ErrUnavailable):
		err = console.Errorf(console.CodeUnavailable, "%v", err)
	case errors.Is(err, users.ErrLogin), errors.Is(err, sso.ErrRefused), errors.Is(err, sso.ErrAccount):
		s.guard.refusals.anonymous(from, s.loginRejection(r, q, from), s.guard.now())
		return p, &console.Error{Code: console.CodeUnauthorized, Message: err.Error()}
	}
	refund()
	return p, err
}

// createSession creates a session for an authenticated user.
func (s *Server) createSession(r *http.Request, p proof) (*sessions.Session, auth.User, error) {
	now := time.Now()
	from := addressOf(r)
	g := sessions.Grant{User: p.user.Name, Role: p.user.Role, Way: p.way, From: from, At: s.d.Name(), Cluster: s.d.Identity().CAFingerprint(), Seen: s.d.Node().Applied()}
	if p.browser && p.way == sessions.ByToken && p.user.Role == auth.Viewer { // a wall display; the session ends with the token
		g.Ends = now.Add(sessions.MaxKioskLifetime).Unix()
	}
	session, err := sessions.New(g, p.own, now)
	if err == nil {
		err = session.Renew(s.seal, now)
	}
	if err != nil {
		return nil, auth.User{}, err
	}
	s.d.Operators().RecordAnyway(r.Context(), userPrefix+p.user.Name, "", "log in", map[string]any{"from": from, "way": p.way, "session": session.ID, "role": string(p.user.Role)})
	ctx, cancel := context.WithTimeout(r.Context(), sessionPostTimeout)
	defer cancel()
	if err := s.d.Users().ListSession(ctx, session.Grant, maxUserSessions); err != nil {
		s.log.Warn("a session is valid, but not replicated to all members yet", zap.String("user", p.user.Name), zap.Error(err))
	}
	return session, p.user, nil
}

// lateSessionInterval is the time between attempts to replicate sessions that began without a quorum.
const lateSessionInterval = time.Second

func (s *Server) postLateSessions() {
	t := time.NewTicker(lateSessionInterval)
	defer t.Stop()
	for {
		select {
		case <-t.C:
		case <-s.ended:
			return
		}
		ctx, cancel := context.WithTimeout(context.Background(), sessionPostTimeout)
		if err := s.d.Users().CommitPending(ctx); err != nil {
			s.log.Debug("not all sessions are replicated yet; retrying", zap.Error(err))
		}
		cancel()
	}
}

// verifyCredentials checks a token or password and returns its user.
func (s *Server) verifyCredentials(ctx context.Context, q console.LoginRequest) (p proof, err error) {
	if q.Token != "" {
		p.way = sessions.ByToken
		p.user, p.own, err = s.d.Users().ProveToken(q.Token)
		return p, err
	}
	if s.directory != nil && !s.d.Users().Known(q.Name) {
		p.way = sessions.ByDirectory
		p.user, err = s.directory.Prove(ctx, q.Name, q.Password)
		return p, err
	}
	done, err := s.attempts.acquireHashSlot(ctx)
	if err != nil {
		return p, err
	}
	defer done()
	p.way = sessions.ByPassword
	p.user, p.own, err = s.d.Users().Prove(ctx, q.Name, q.Password, q.Code)
	return p, err
}

// loginRejection returns the event for a failed login. An unknown name is omitted, because it may be a password in the
// wrong field.
func (s *Server) loginRejection(r *http.Request, q console.LoginRequest, from string) rejection {
	f := refused("stranger", r, from, "a failed login")
	f.detail["user"] = "nobody's name"
	if q.Token != "" {
		f.detail["user"] = "by a token"
	} else if s.d.Users().Known(q.Name) {
		f.detail["user"] = q.Name
	}
	return f
}

// addressOf returns a request's source address, as used for rate limits.
func addressOf(r *http.Request) string {
	if c, ok := console.Origin(r.Context()).(console.Visitor); ok {
		return throttle.Address(c.RemoteAddr())
	}
	if _, local := console.Origin(r.Context()).(*net.UnixConn); local {
		return "the Unix socket"
	}
	return ""
}
