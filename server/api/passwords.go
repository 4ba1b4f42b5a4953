package api

import (
	"cmp"
	"net/http"
	"time"

	"github.com/pollux-ha/pollux/audit/opinfo"
	"github.com/pollux-ha/pollux/cluster/auth"
	"github.com/pollux-ha/pollux/cluster/auth/passwd"
	"github.com/pollux-ha/pollux/cluster/auth/sessions"
	"github.com/pollux-ha/pollux/cluster/auth/users"
	"github.com/pollux-ha/pollux/console"
	"github.com/pollux-ha/pollux/internal/errdefs"
)

func (s *Server) asUser(u auth.User) console.User {
	o := asUser(u, time.Now())
	token, password, code := s.d.Users().LoginMethods(u)
	for _, w := range []struct {
		has bool
		way string
	}{{token, console.LoginToken}, {password, console.LoginPassword}, {code, console.LoginCode}} {
		if w.has {
			o.Logins = append(o.Logins, w.way)
		}
	}
	return o
}

var SetPassword = declare(Declaration{
	Name: "set a user's password", Route: "POST /api/v1/users/{name}/password", Summary: "Set a user's password",
	Roles: admins, Level: 2,
	Audit:   logged("set", "set", "a password[ for {name}]", opinfo.Users|opinfo.Exception),
	Aliases: aliases{"change login": logged("change", "changed", "the login[ of {name}]", 0)},
}, func(c *call, q *console.SetPasswordRequest, out *console.User) (action, error) {
	u, err := c.d.Users().Find(c.name)
	*out = c.asUser(u)
	return func() error {
		u, err := c.d.Users().SetPassword(c.ctx, c.name, q.Password, q.Operator)
		*out = c.asUser(u)
		return err
	}, cmp.Or(err, errdefs.At("password", c.d.Users().CheckPassword(c.name, q.Password)))
})

var ChangePassword = declare(Declaration{
	Name: SetPassword.Name, Route: "POST /api/v1/session/password", Summary: "Change your own password, given the current one",
	Roles: everyUser,
	Audit: SetPassword.Audit,
}, func(c *call, q *console.ChangePasswordRequest, out *console.LoggedIn) (action, error) {
	user, is := CallerOf(c.r)
	if !is {
		return nil, console.Errorf(console.CodeInvalid, "root sets passwords with `pollux user password`")
	}
	return func() error {
		// This counts as a login and uses up the code, so it is no part of the dry run.
		if _, err := c.check(c.r, console.LoginRequest{Name: user.Name, Password: q.Password, Code: q.Code}); err != nil {
			return err
		}
		u, err := c.d.Users().SetPassword(c.ctx, user.Name, q.New, q.Operator)
		if err != nil {
			return err
		}
		own, err := c.d.Users().PasswordSigner(u, q.New)
		if err != nil {
			return err
		}
		session, _, err := c.createSession(c.r, proof{user: u, way: sessions.ByPassword, own: own})
		if err != nil {
			return err
		}
		out.Session, out.Token = asSession(session, u), session.String()
		if _, byCookie := cookie(c.r); byCookie {
			c.response = withCookie{out.Session, session}
		}
		return nil
	}, errdefs.At("new", c.d.Users().CheckPassword(user.Name, q.New))
})

var SetCodes = declare(Declaration{
	Name: "ask a user for one-time codes", Route: "POST /api/v1/users/{name}/codes", Summary: "Enable or disable a user's one-time codes",
	Roles:   admins,
	Audit:   logged("require", "required", "one-time codes[ of {name}]", opinfo.Users|opinfo.Exception),
	Aliases: aliases{"ask a user for no one-time codes": logged("waive", "waived", "one-time codes[ for {name}]", opinfo.Users|opinfo.Exception)},
}, func(c *call, q *console.SetCodesRequest, out *console.Codes) (action, error) {
	out.Name = c.name
	_, err := c.d.Users().CheckCodes(c.name)
	if caller, _ := CallerOf(c.r); caller.Name == c.name && c.skipsCode(c.r) {
		return nil, users.ErrCodeRequired
	}
	return func() error {
		secret, err := c.d.Users().SetCodes(c.ctx, c.name, q.Off, q.Operator)
		if !q.Off {
			out.URI = passwd.URI(c.d.ClusterID(), c.name, secret)
		}
		return err
	}, err
})

func asUserSessions(all []sessions.Grant) []console.UserSession {
	list := []console.UserSession{}
	for _, g := range all {
		list = append(list, console.UserSession{ID: g.ID, User: g.User, Way: g.Way, From: g.From, At: g.At, Begun: time.Unix(g.Begun, 0).UTC(), Ends: time.Unix(g.Ends, 0).UTC()})
	}
	return list
}

func (s *Server) sessions(*http.Request) (any, error) {
	return asUserSessions(s.d.Users().Sessions()), nil
}

var EndSessions = declare(Declaration{
	Name: "end a session", Route: "POST /api/v1/users/{name}/logout", Summary: "End sessions of a user",
	Roles: admins,
	Audit: logged("end", "ended", "a session[ of {name}]", opinfo.Users|opinfo.Exception),
}, endSessions)

func endSessions(c *call, q *console.EndSessionsRequest, out *[]console.UserSession) (action, error) {
	if q.DryRun { // the action also ends sessions that are not listed yet, even if it then finds no others
		all, err := c.d.Users().SessionsOf(c.name, q.Session)
		*out = asUserSessions(all)
		return nil, err
	}
	return func() error {
		ended, err := c.d.Users().EndSessions(c.ctx, c.name, q.Session, q.Operator)
		*out = asUserSessions(ended)
		return err
	}, nil
}
