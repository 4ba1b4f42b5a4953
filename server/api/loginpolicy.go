package api

import (
	"errors"
	"net/http"
	"slices"

	"github.com/pollux-ha/pollux/audit/opinfo"
	"github.com/pollux-ha/pollux/cluster/auth"
	"github.com/pollux-ha/pollux/cluster/auth/passwd"
	"github.com/pollux-ha/pollux/cluster/auth/users"
	"github.com/pollux-ha/pollux/console"
	"github.com/pollux-ha/pollux/internal/errdefs"
	"github.com/pollux-ha/pollux/internal/textfmt"
)

func (s *Server) loginPolicy(*http.Request) (any, error) {
	return console.LoginPolicy{RequireCodes: s.d.Users().Policy().RequireCodes}, nil
}

var SetLoginPolicy = declare(Declaration{
	Name: "set-login-policy", Route: "POST /api/v1/login-policy", Summary: "Require one-time codes of all local users, or make them optional",
	Roles: admins, Level: 6,
	Audit:   logged("make", "made", "one-time codes[ {codes}] for all local users", opinfo.Users|opinfo.Exception),
	Aliases: aliases{"change " + passwd.PolicyKind: logged("change", "changed", "the login policy", 0)},
}, func(c *call, q *console.SetLoginPolicyRequest, out *console.LoginPolicy) (action, error) {
	if q.RequireCodes == nil {
		return nil, invalid(errdefs.At("require_codes", errors.New("set require_codes to true or false")))
	}
	policy, codes := passwd.Policy{RequireCodes: *q.RequireCodes}, "optional"
	if out.RequireCodes = policy.RequireCodes; policy.RequireCodes {
		codes = "mandatory"
		if err := c.warnOfRequiredCodes(); err != nil {
			return nil, err
		}
	} else if c.skipsCode(c.r) {
		return nil, users.ErrCodeRequired
	}
	return func() error {
		if err := c.record("", map[string]any{"codes": codes}); err != nil {
			return err
		}
		return c.d.Users().SetPolicy(c.ctx, policy, q.Operator)
	}, nil
})

// warnOfRequiredCodes names the users who are affected. It refuses if the caller could not log in to undo the change.
func (c *call) warnOfRequiredCodes() error {
	caller, _ := CallerOf(c.r)
	var enroll, tokenOnly []string
	for _, u := range c.d.Users().List() {
		switch _, password, code := c.d.Users().LoginMethods(u); {
		case !password && u.Name == caller.Name:
			return errdefs.Errorf("%s has no password, and could no longer log in: set one first", u.Name)
		case !password && u.Role != auth.Viewer:
			tokenOnly = append(tokenOnly, u.Name)
		case password && !code:
			enroll = append(enroll, u.Name)
		}
	}
	if len(enroll) > 0 {
		c.warn("these users must enable one-time codes before they can continue: " + textfmt.Some(enroll, 10))
	}
	if len(tokenOnly) > 0 {
		c.warn("these users have no password, and can use their tokens only for the API: " + textfmt.Some(tokenOnly, 10))
	}
	return nil
}

// codesPage is where a browser enables one-time codes.
const codesPage = "/account/codes"

// enrollmentRoutes are all that a session may request until its user has the required one-time codes.
var enrollmentRoutes = []string{
	"GET /api/v1/session", "GET /api/v1/session/account", "POST /api/v1/session/codes", logoutAPIRoute, logoutFormRoute,
	"GET " + codesPage, "POST " + codesPage + "/on",
}

// needsCodes reports whether a request comes from a session that is limited to enrollmentRoutes.
func (g *guard) needsCodes(r *http.Request) bool {
	u, _ := r.Context().Value(callerKey{}).(auth.User)
	_, hasSession := sessionOf(r)
	return hasSession && g.lacksCodes(u)
}

// untilEnrolled returns what answers a request: the endpoint, unless the session has to enable one-time codes first.
func (g *guard) untilEnrolled(e endpoint) func(*http.Request) (any, error) {
	return func(r *http.Request) (any, error) {
		switch {
		case e.open || !g.needsCodes(r) || slices.Contains(enrollmentRoutes, r.Method+" "+r.URL.Path):
			return e.answer(r)
		case e.pattern == "/" && !isAPIPath(r.URL.Path):
			return page(http.RedirectHandler(codesPage, http.StatusSeeOther).ServeHTTP), nil
		}
		return nil, console.Errorf(console.CodeForbidden, "this cluster requires one-time codes: enable them first, at %s in the web console", codesPage)
	}
}
