package api

import (
	"net/http"
	"time"

	"github.com/pollux-ha/pollux/cluster/auth"
	"github.com/pollux-ha/pollux/cluster/auth/sessions"
	"github.com/pollux-ha/pollux/console"
)

// handoverLifetime is the validity of the token that a page holds in case its member dies. It is short because scripts
// can read it, unlike the session cookie.
const handoverLifetime = 3 * time.Minute

func (s *Server) handOver(r *http.Request) (any, error) {
	session, has := sessionOf(r)
	if !has {
		return nil, console.Errorf(console.CodeInvalid, "there is no session to hand over: the request used a token")
	}
	now := s.guard.now()
	if left := session.Until.Sub(now); left > handoverLifetime {
		copied := *session
		if err := copied.Renew(s.seal, now.Add(handoverLifetime-sessions.IdleTimeout)); err != nil {
			return nil, err
		}
		session = &copied
	}
	return console.Handover{Token: session.String()}, nil
}

func (s *Server) continueSession(r *http.Request) (any, error) {
	if !sameSite(r) {
		return nil, errCrossSite(r)
	}
	q, err := read[console.ContinueRequest](r)
	if err != nil {
		return nil, err
	}
	session, u, err := s.guard.session(q.Token)
	if err == nil {
		err = session.Renew(s.seal, s.guard.now())
	}
	if err != nil {
		return nil, console.Errorf(console.CodeUnauthorized, "%v", err)
	}
	return withCookie{asSession(session, auth.User{Name: u.Name, Role: u.Role}), session}, nil
}
