package api

import (
	"cmp"
	"encoding/base64"
	"encoding/json"
	"net/http"

	"github.com/pollux-ha/pollux/cluster/auth/sessions"
	"github.com/pollux-ha/pollux/cluster/auth/sso"
	"github.com/pollux-ha/pollux/console"
)

const (
	// pendingCookie holds the login state while the browser is at the provider. Unlike the session cookie it is
	// SameSite=Lax, because the browser returns from another site.
	pendingCookie    = "__Host-pollux-login"
	pendingSeconds   = 10 * 60
	providerBackPath = "/login/provider/back"
)

func setPending(h http.Header, value string, seconds int) {
	c := http.Cookie{Name: pendingCookie, Value: value, Path: "/", Secure: true, HttpOnly: true, SameSite: http.SameSiteLaxMode, MaxAge: seconds}
	h.Add("Set-Cookie", c.String())
}

// toProvider redirects the browser to the single sign-on provider.
func (s *Server) toProvider(r *http.Request) (any, error) {
	if s.provider == nil {
		return nil, console.Errorf(console.CodeInvalid, "single sign-on is not configured: see login.oidc in pollux.toml")
	}
	if !sameSite(r) {
		return nil, errCrossSite(r)
	}
	if err := r.ParseForm(); err != nil {
		return nil, console.Errorf(console.CodeInvalid, "the form can't be read: %v", err)
	}
	to := safeRedirect(r.PostForm.Get("next"))
	authURL, pending, err := s.provider.Begin(r.Context(), externalOrigin(r)+providerBackPath, to)
	if err != nil {
		return s.showLogin(http.StatusServiceUnavailable, loginView{Next: to, Wrong: sentence(err.Error())}), nil
	}
	b, err := json.Marshal(pending)
	if err != nil {
		return nil, err
	}
	return page(func(w http.ResponseWriter, r *http.Request) {
		setPending(w.Header(), base64.RawURLEncoding.EncodeToString(b), pendingSeconds)
		http.Redirect(w, r, authURL, http.StatusSeeOther)
	}), nil
}

// fromProvider handles the provider's callback and creates the session.
func (s *Server) fromProvider(r *http.Request) (any, error) {
	if s.provider == nil {
		return nil, console.Errorf(console.CodeInvalid, "single sign-on is not configured: see login.oidc in pollux.toml")
	}
	var pending sso.Pending
	if c, err := r.Cookie(pendingCookie); err == nil {
		b, _ := base64.RawURLEncoding.DecodeString(c.Value)
		_ = json.Unmarshal(b, &pending) // an invalid cookie matches no state
	}
	to := safeRedirect(pending.Next)
	q := r.URL.Query()
	fail := func(status int, why string) (any, error) {
		s.guard.refusals.anonymous(addressOf(r), refused("stranger", r, addressOf(r), "a failed login at the provider"), s.guard.now())
		return s.showLogin(status, loginView{Next: to, Wrong: sentence(why)}), nil
	}
	if !pending.Matches(q.Get("state")) { // check first: a forged link could carry any error text
		return fail(http.StatusUnauthorized, sso.ErrNotStarted.Error())
	}
	if why := q.Get("error"); why != "" {
		return fail(http.StatusUnauthorized, "the single sign-on provider refused: "+why+" "+q.Get("error_description"))
	}
	u, err := s.provider.Finish(r.Context(), cmp.Or(pending.Back, externalOrigin(r)+providerBackPath), pending, q.Get("state"), q.Get("code"))
	if err != nil {
		return fail(http.StatusUnauthorized, err.Error())
	}
	if s.d.Users().Known(u.Name) {
		return fail(http.StatusForbidden, "the cluster has a local user "+u.Name+": log in with the password")
	}
	session, _, err := s.createSession(r, proof{user: u, way: sessions.ByProvider})
	if err != nil {
		return nil, err
	}
	// The browser sends the new cookie only on a request from one of this member's pages.
	again := s.showLogin(http.StatusOK, loginView{Again: true, Next: to})
	return page(func(w http.ResponseWriter, r *http.Request) {
		setPending(w.Header(), "", -1)
		setCookie(w.Header(), session)
		again(w, r)
	}), nil
}
