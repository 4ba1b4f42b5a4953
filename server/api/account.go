package api

import (
	"net/http"
	"slices"
	"time"

	"github.com/pollux-ha/pollux/cluster/auth/passwd"
	"github.com/pollux-ha/pollux/cluster/auth/sessions"
	"github.com/pollux-ha/pollux/console"
	"github.com/pollux-ha/pollux/internal/errdefs"
)

func (s *Server) ownAccount(r *http.Request) (any, error) {
	c, is := CallerOf(r)
	if !is {
		return nil, console.Errorf(console.CodeInvalid, "a caller on the Unix socket has no account")
	}
	a := console.Account{Sessions: []console.UserSession{}, Session: c.Session}
	for _, u := range s.d.Users().List() {
		if u.Name == c.Name {
			o := s.asUser(u)
			a.User = &o
		}
	}
	own := slices.DeleteFunc(s.d.Users().Sessions(), func(g sessions.Grant) bool { return g.User != c.Name })
	a.Sessions = asUserSessions(own)
	return a, nil
}

var SetOwnCodes = declare(Declaration{
	Name: SetCodes.Name, Route: "POST /api/v1/session/codes", Summary: "Enable or disable your own one-time codes",
	Roles: everyUser, Quiet: true,
	Audit: SetCodes.Audit,
}, func(c *call, q *console.OwnCodesRequest, out *console.OwnCodes) (action, error) {
	user, is := CallerOf(c.r)
	if !is {
		return nil, console.Errorf(console.CodeInvalid, "root sets one-time codes with `pollux user totp`")
	}
	_, err := c.d.Users().CheckCodes(user.Name)
	if err != nil {
		return nil, err
	}
	if q.Off && c.d.Users().Policy().RequireCodes {
		return nil, errdefs.Errorf("this cluster requires one-time codes: change your authenticator instead")
	}
	var secret []byte
	if q.Password == "" && !q.Off {
		secret = passwd.NewSecret()
		out.Secret, out.URI = passwd.SecretText(secret), passwd.URI(c.d.ClusterID(), user.Name, secret)
		return nil, nil
	}
	if !q.Off {
		if secret, err = passwd.ParseSecret(q.Secret); err != nil {
			return nil, console.Errorf(console.CodeInvalid, "%v; start again", err)
		}
		if _, ok := passwd.CheckCode(secret, q.First, 0, time.Now()); !ok {
			return nil, &console.Error{Code: console.CodeRefused, Field: "first", Message: "the code does not match this secret; scan it again, and check the phone's clock. Nothing was changed"}
		}
	}
	return func() error {
		if _, err := c.check(c.r, console.LoginRequest{Name: user.Name, Password: q.Password, Code: q.Code}); err != nil {
			return err
		}
		return c.d.Users().SetSecret(c.ctx, user.Name, secret, user.Session, q.Operator)
	}, nil
})

var EndOwnSessions = declare(Declaration{
	Name: EndSessions.Name, Route: "POST /api/v1/session/logout", Summary: "End your own sessions",
	Roles: everyUser,
	Audit: EndSessions.Audit,
}, func(c *call, q *console.EndSessionsRequest, out *[]console.UserSession) (action, error) {
	user, is := CallerOf(c.r)
	if c.name = user.Name; !is {
		return nil, console.Errorf(console.CodeInvalid, "root ends sessions with `pollux user logout`")
	}
	return endSessions(c, q, out)
})

// SetSessionCookie stores a session token in the browser, such as the one that POST /api/v1/session/password returns.
func SetSessionCookie(h http.Header, token string) {
	h.Add("Set-Cookie", (&http.Cookie{Name: sessions.CookieName, Value: token, Path: "/", Secure: true, HttpOnly: true, SameSite: http.SameSiteStrictMode}).String())
}
