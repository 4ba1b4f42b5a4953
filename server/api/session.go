package api

import (
	"errors"
	"net/http"
	"net/url"
	"strings"
	"time"

	"go.uber.org/zap"

	"github.com/pollux-ha/pollux/cluster/auth"
	"github.com/pollux-ha/pollux/cluster/auth/sessions"
	"github.com/pollux-ha/pollux/cluster/consensus"
	"github.com/pollux-ha/pollux/console"
)

const cookieName = sessions.CookieName

func cookie(r *http.Request) (string, bool) {
	all := r.CookiesNamed(cookieName)
	if len(all) != 1 || !strings.HasPrefix(all[0].Value, sessions.Prefix) {
		return "", false
	}
	return all[0].Value, true
}

// setCookie sets the session cookie, or clears it if s is nil.
func setCookie(h http.Header, s *sessions.Session) {
	c := http.Cookie{Name: cookieName, Path: "/", Secure: true, HttpOnly: true, SameSite: http.SameSiteStrictMode, MaxAge: -1}
	if s != nil {
		c.Value, c.MaxAge = s.String(), 0 // until the browser closes; the session has its own expiry
	}
	h.Add("Set-Cookie", c.String())
}

// sameSite reports whether a browser's request is free of CSRF: it comes from a page of this member, or is a GET or
// HEAD, whose response another site can't read.
func sameSite(r *http.Request) bool {
	if r.Method == http.MethodGet || r.Method == http.MethodHead {
		return true
	}
	switch r.Header.Get("Sec-Fetch-Site") {
	case "same-origin": // reliable even if a proxy has rewritten the Host header
		return true
	case "":
		origin, err := url.Parse(r.Header.Get("Origin"))
		return err == nil && origin.Scheme == "https" && origin.Host == r.Host
	}
	return false
}

// errCrossSite returns the error for a request that fails sameSite.
func errCrossSite(r *http.Request) error {
	if origin, err := url.Parse(r.Header.Get("Origin")); err == nil && origin.Host != "" && r.Header.Get("Sec-Fetch-Site") == "" {
		return console.Errorf(console.CodeForbidden, "the request's origin is %q, but its host is %q: if both are the same member, a proxy has changed the Host header (nginx: proxy_set_header Host $http_host)", origin.Host, r.Host)
	}
	return console.Errorf(console.CodeForbidden, "the request comes from a page of another site")
}

// externalOrigin returns this member's origin as the browser sees it, which may differ behind a proxy.
func externalOrigin(r *http.Request) string {
	if origin := r.Header.Get("Origin"); r.Header.Get("Sec-Fetch-Site") == "same-origin" && strings.HasPrefix(origin, "https://") {
		return origin
	}
	return "https://" + r.Host
}

func asSession(s *sessions.Session, u auth.User) console.Session {
	return console.Session{Name: u.Name, Role: u.Role, Session: s.ID, Ends: time.Unix(s.Ends, 0).UTC(), IdleUntil: s.Until.UTC()}
}

// withCookie is a response that also changes the session cookie.
type withCookie struct {
	answer  any
	session *sessions.Session // nil clears it
}

// renewSession extends a session's idle timeout on user activity. A page's background requests don't count, except on a
// wall display.
func (s *Server) renewSession(h http.Header, r *http.Request) {
	session, has := sessionOf(r)
	_, inside := r.Context().Value(inProcessKey{}).(auth.User)
	background := r.Method == http.MethodGet && r.Header.Get("Sec-Fetch-Dest") == "empty"
	if !has || inside || background && !session.IsKiosk() || !session.NeedsRenewal(s.guard.now()) {
		return
	}
	if err := session.Renew(s.seal, s.guard.now()); err != nil {
		s.log.Warn("renew a session", zap.Error(err))
		return
	}
	if _, byCookie := cookie(r); byCookie {
		setCookie(h, session)
	} else {
		h.Set(sessionHeader, session.String())
	}
}

// sessionHeader returns the renewed session to a client that sends it as a bearer token.
const sessionHeader = "Pollux-Session"

// whoAmI returns the caller's identity and session.
func (s *Server) whoAmI(r *http.Request) (any, error) {
	c, is := CallerOf(r)
	if !is {
		return nil, console.Errorf(console.CodeInvalid, "a caller on the Unix socket needs no session")
	}
	if session, has := sessionOf(r); has {
		own := asSession(session, auth.User{Name: c.Name, Role: c.Role})
		own.NeedsCodes = s.guard.needsCodes(r)
		return own, nil
	}
	return console.Session{Name: c.Name, Role: c.Role}, nil
}

func (s *Server) logout(r *http.Request) (any, error) {
	session, has := sessionOf(r)
	if !has {
		return nil, console.Errorf(console.CodeInvalid, "there is no session to end: the request used a token")
	}
	c, _ := CallerOf(r)
	s.d.Operators().RecordAnyway(r.Context(), userPrefix+c.Name, "", "log out", map[string]any{"session": session.ID})
	if err := s.d.Node().EndSession(r.Context(), session.Grant, userPrefix+c.Name); err != nil {
		s.d.Users().EndLocally(session.Grant)
		if !errors.Is(err, consensus.ErrNoQuorum) {
			return nil, err
		}
		return nil, console.Errorf(console.CodeNoQuorum, "the cluster has no quorum. %s no longer accepts the session; the others will reject it once there is quorum, or after %s without use", s.d.Name(), session.Until.UTC().Format("15:04 UTC"))
	}
	return withCookie{asSession(session, auth.User{Name: c.Name, Role: c.Role}), nil}, nil
}
