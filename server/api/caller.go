package api

import (
	"context"
	"errors"
	"net/http"
	"strings"

	"github.com/pollux-ha/pollux/cluster/auth"
	"github.com/pollux-ha/pollux/cluster/auth/sessions"
	"github.com/pollux-ha/pollux/console"
)

// Caller is the user who sent a request.
type Caller struct {
	Name string
	Role auth.Role
	// Session is the session's id, or empty if the user authenticated with a token.
	Session string
}

// CallerOf returns the authenticated user of a request. There is none on the Unix socket, or on routes that need no login.
func CallerOf(r *http.Request) (Caller, bool) {
	u, is := r.Context().Value(auth.CallerKey{}).(auth.User)
	c := Caller{Name: u.Name, Role: u.Role}
	if s, has := sessionOf(r); has {
		c.Session = s.ID
	}
	return c, is
}

func sessionOf(r *http.Request) (*sessions.Session, bool) {
	signer, _ := auth.SignerFrom(r.Context())
	s, is := signer.(*sessions.Session)
	return s, is
}

// credential is an authenticated user, and what the user authenticated with.
type credential struct {
	text   string // the token or session as presented
	user   auth.User
	signer auth.Signer // the parsed token or session
	cookie bool        // it came in a cookie
}

// attach returns ctx with the caller and its signer.
func (s credential) attach(ctx context.Context) context.Context {
	if s.signer != nil {
		ctx = auth.WithSigner(ctx, s.signer)
	}
	return context.WithValue(ctx, callerKey{}, s.user)
}

// identify authenticates a request. Failures are rate-limited by address.
func (g *guard) identify(r *http.Request, from string) (s credential, err error) {
	text, ok := bearer(r)
	if !ok && len(r.Header.Values("Authorization")) == 0 {
		text, ok = cookie(r)
		s.cookie = ok
	}
	if !ok {
		return s, console.Errorf(console.CodeUnauthorized, "authentication required: send a user token as Authorization: Bearer TOKEN")
	}
	if s.cookie && !sameSite(r) {
		return s, errCrossSite(r)
	}
	what := "token"
	if strings.HasPrefix(text, sessions.Prefix) {
		what = "session"
	}
	s.text = text
	s.signer, s.user, err = g.authenticate(text)
	switch {
	case err == nil:
		return s, nil
	case errors.Is(err, sessions.ErrEnded): // it was valid once, so it is not a guess
		return s, console.Errorf(console.CodeUnauthorized, "%v", err)
	case !errors.Is(err, auth.ErrToken) && !errors.Is(err, sessions.ErrSession):
		return s, err
	}
	ended := (*auth.ExpiredError)(nil)
	why := refused("stranger", r, from, "a wrong "+what)
	if errors.As(err, &ended) {
		why = refused(userPrefix+ended.User.Name, r, from, "the token has ended")
	}
	if wait := g.failures.Take(from, g.now()); wait > 0 {
		g.refusals.anonymousDigest.Skip(from, why)
		return s, tooMany(wait, "wrong tokens from %s", from)
	}
	g.refusals.anonymous(from, why, g.now())
	switch {
	case ended != nil: // the holder of the token may learn that it expired
		return s, console.Errorf(console.CodeUnauthorized, "%v", ended)
	case what == "session":
		return s, console.Errorf(console.CodeUnauthorized, "invalid session: log in again")
	}
	return s, console.Errorf(console.CodeUnauthorized, "invalid token: the user was removed, or the token was modified or belongs to another cluster")
}

// authenticate returns the user to whom a token or session belongs.
func (g *guard) authenticate(text string) (auth.Signer, auth.User, error) {
	if strings.HasPrefix(text, sessions.Prefix) {
		return g.session(text)
	}
	u, err := g.who(text)
	if err != nil {
		return nil, u, err
	}
	if t, err := auth.ParseToken(text); err == nil {
		return t, u, nil
	}
	return nil, u, nil
}

// bearer returns the request's bearer token, if it has exactly one (RFC 6750, section 2.1).
func bearer(r *http.Request) (string, bool) {
	all := r.Header.Values("Authorization")
	if len(all) != 1 {
		return "", false
	}
	scheme, token, ok := strings.Cut(all[0], " ")
	return strings.TrimSpace(token), ok && strings.EqualFold(scheme, "Bearer")
}

// skipsCode reports whether the caller has authenticated with a token, although a login would require a one-time code.
func (s *Server) skipsCode(r *http.Request) bool {
	u, isUser := r.Context().Value(callerKey{}).(auth.User)
	_, hasSession := sessionOf(r)
	return isUser && !hasSession && s.guard.requiresCode(u)
}
