package api

import (
	"cmp"
	"net/http"
	"slices"
	"time"

	"github.com/pollux-ha/pollux/audit/opinfo"
	"github.com/pollux-ha/pollux/cluster/alarms"
	"github.com/pollux-ha/pollux/cluster/auth"
	"github.com/pollux-ha/pollux/cluster/auth/users"
	"github.com/pollux-ha/pollux/console"
	"github.com/pollux-ha/pollux/internal/errdefs"
)

const defaultOverlap = 7 * 24 * time.Hour

func asUser(u auth.User, now time.Time) console.User {
	o := console.User{Name: u.Name, Role: u.Role, Created: time.Unix(u.CreatedUnix, 0).UTC()}
	if u.ExpiresUnix != 0 && u.HasToken() {
		o.Expires = time.Unix(u.ExpiresUnix, 0).UTC()
	}
	for _, f := range u.Former {
		if end := time.Unix(f.ExpiresUnix, 0).UTC(); end.After(now) && end.After(o.FormerUntil) {
			o.FormerUntil = end
		}
	}
	return o
}

func (s *Server) users(*http.Request) (any, error) {
	all := []console.User{}
	for _, u := range s.d.Users().List() {
		all = append(all, s.asUser(u))
	}
	return all, nil
}

var AddUser = declare(Declaration{
	Name: "add a user", Route: "POST /api/v1/users", Summary: "Create a user",
	Roles: admins,
	Audit: logged("add", "added", "a user[, {name}][, as {role}]", opinfo.Users|opinfo.Exception),
}, func(c *call, q *console.AddUserRequest, out *console.NewUser) (action, error) {
	out.User = console.User{Name: q.Name, Role: q.Role, Created: time.Now().UTC(), Expires: q.Expires.UTC()}
	err := cmp.Or(c.d.Users().CheckAdd(q.Name, q.Role, q.Expires), c.d.Users().CheckShadow(c.ctx, q.Name, q.Role))
	switch {
	case err != nil && (!auth.ValidName(q.Name) || !q.Role.Valid()):
		return nil, invalid(err)
	case q.Password == "":
		return func() error { return withToken(out)(c.d.Users().Add(c.ctx, q.Name, q.Role, q.Expires, q.Operator)) }, err
	case !q.Expires.IsZero():
		return nil, console.Errorf(console.CodeInvalid, "only a token can expire, not a password")
	}
	out.Logins = []string{console.LoginPassword}
	return func() error {
		u, err := c.d.Users().AddWithPassword(c.ctx, q.Name, q.Role, q.Password, q.Operator)
		out.User = c.asUser(u)
		return err
	}, cmp.Or(err, errdefs.At("password", c.d.Users().CheckPassword(q.Name, q.Password)))
})

// withToken completes a response from the results of a call that issues a token.
func withToken(out *console.NewUser) func(auth.Token, auth.User, error) error {
	return func(token auth.Token, u auth.User, err error) error {
		if err == nil {
			out.User, out.Token = asUser(u, time.Now()), token.String()
		}
		return err
	}
}

var RenewUser = declare(Declaration{
	Name: "renew a user's token", Route: "POST /api/v1/users/{name}/renew", Summary: "Issue a new token for a user",
	Roles: admins, Level: 2,
	Audit: logged("renew", "renewed", "the token of {name}", opinfo.Users|opinfo.Exception),
}, func(c *call, q *console.RenewUserRequest, out *console.NewUser) (action, error) {
	if q.Never && !q.Expires.IsZero() {
		return nil, console.Errorf(console.CodeInvalid, "a token can't both have an expiry date and never expire")
	}
	overlap := defaultOverlap
	if q.OverlapSeconds != 0 {
		overlap = time.Duration(min(max(q.OverlapSeconds, 0), 2*users.MaxOverlap.Seconds()) * float64(time.Second))
	}
	was, err := c.d.Users().Find(c.name)
	if err != nil {
		return nil, err
	}
	expires := q.Expires
	if life := was.Lifetime(); expires.IsZero() && !q.Never && life > 0 {
		expires = time.Now().Add(life)
	}
	out.User = asUser(was, time.Now())
	out.Expires = expires.UTC()
	_, err = c.d.Users().CheckRenew(c.name, expires, overlap)
	return func() error { return withToken(out)(c.d.Users().Renew(c.ctx, c.name, expires, overlap, q.Operator)) }, err
})

var SetRole = declare(Declaration{
	Name: "set-role", Route: "POST /api/v1/users/{name}/role", Summary: "Change a user's role",
	Roles: admins, Level: 6,
	Audit: logged("change", "changed", "the role[ of {name}][ from {before}][ to {role}]", opinfo.Users|opinfo.Exception),
}, func(c *call, q *console.SetRoleRequest, out *console.User) (action, error) {
	u, _, err := c.d.Users().CheckRole(c.ctx, c.name, q.Role)
	*out = c.asUser(u)
	out.Role = q.Role
	return func() error { return c.d.Users().SetRole(c.ctx, c.name, q.Role, q.Operator) }, err
})

var RemoveUser = declare(Declaration{
	Name: "remove a user", Route: "DELETE /api/v1/users/{name}", Summary: "Remove a user",
	Roles:   admins,
	Audit:   logged("remove", "removed", "the user {name}", opinfo.Users|opinfo.Exception),
	Aliases: aliases{"remove login": logged("remove", "removed", "the login[ of {name}]", 0)},
}, func(c *call, q *console.RemoveUserRequest, out *console.User) (action, error) {
	u, _, err := c.d.Users().CheckRemove(c.ctx, c.name)
	*out = asUser(u, time.Now())
	return func() error { return c.d.Users().Remove(c.ctx, c.name, q.Operator) }, err
})

// maySeeAlarm reports whether the caller may see an alarm. Token expiry alarms are for the token's owner, and for roles
// that may list users.
func maySeeAlarm(r *http.Request, a alarms.Alarm) bool {
	caller, isUser := r.Context().Value(callerKey{}).(auth.User)
	return !isUser || a.Code != alarms.TokenExpiring && a.Code != alarms.TokenExpired || caller.Name == a.Subject || slices.Contains(overseers, caller.Role)
}
