package web

import (
	"cmp"
	"slices"
	"time"

	"github.com/pollux-ha/pollux/cluster/auth"
	"github.com/pollux-ha/pollux/console"
)

// account is a user prepared for display.
type account struct {
	console.User
	Ended    bool
	Self     bool
	Sessions []console.UserSession
	Policy   console.LoginPolicy
}

// HasPassword and HasCodes report how the user logs in.
func (a account) HasPassword() bool { return slices.Contains(a.Logins, console.LoginPassword) }
func (a account) HasCodes() bool    { return slices.Contains(a.Logins, console.LoginCode) }

// Tokenless reports whether the user logs in only by other means than a token.
func (a account) Tokenless() bool {
	return len(a.Logins) > 0 && !slices.Contains(a.Logins, console.LoginToken)
}

// roleDescriptions describes each role.
var roleDescriptions = []struct{ Role, Explanation string }{
	{string(auth.Viewer), "views the cluster and its guests"},
	{string(auth.Auditor), "also reads the event log and the user list"},
	{string(auth.Operator), "starts, stops and moves guests, and reads the event log"},
	{string(auth.Administrator), "has full access"},
}

// accounts returns the local users, and then those of a directory or single sign-on who have a session.
func (v *pageRequest) accounts() (all []account, policy console.LoginPolicy, err error) {
	users, err := cachedGet[[]console.User](v, "/users")
	if err != nil {
		return nil, policy, err
	}
	sessions, err := cachedGet[[]console.UserSession](v, "/sessions")
	if err != nil {
		return nil, policy, err
	}
	if policy, err = cachedGet[console.LoginPolicy](v, "/login-policy"); err != nil {
		return nil, policy, err
	}
	for _, u := range users {
		all = append(all, account{User: u, Ended: !u.Expires.IsZero() && u.Expires.Before(time.Now()), Self: u.Name == v.who.Name, Policy: policy})
	}
	for _, s := range slices.SortedFunc(slices.Values(sessions), func(a, b console.UserSession) int { return b.Begun.Compare(a.Begun) }) {
		i := slices.IndexFunc(all, func(a account) bool { return a.Name == s.User })
		if i < 0 {
			i, all = len(all), append(all, account{Name: s.User, Logins: []string{s.Way}, Self: s.User == v.who.Name})
		}
		all[i].Sessions = append(all[i].Sessions, s)
	}
	return all, policy, nil
}

// LacksCodes reports whether the user has yet to enable the one-time codes that the cluster requires.
func (a account) LacksCodes() bool { return a.Policy.RequireCodes && a.HasPassword() && !a.HasCodes() }

// IsLocal reports whether the cluster stores the user. It does not know the role of any other.
func (a account) IsLocal() bool { return a.Role != "" }

func viewUsers(v *pageRequest) (*view, error) {
	all, policy, err := v.accounts()
	if err != nil {
		return nil, err
	}
	local, admins, expired := 0, 0, 0
	for _, u := range all {
		local, expired = local+b2i(u.IsLocal()), expired+b2i(u.Ended)
		admins += b2i(u.Role == auth.Administrator && (!u.Ended || u.HasPassword()))
	}
	o := &view{Heading: count(local, "user", "users") + ", " + count(admins, "administrator", "administrators")}
	if expired > 0 {
		o.Lead = count(expired, "token has", "tokens have") + " expired."
	}
	o.Body = struct {
		Users  []account
		Policy console.LoginPolicy
		Roles  []struct{ Role, Explanation string }
	}{all, policy, roleDescriptions}
	return o, nil
}

// findAccount returns the user in the request's path. The actions of the user list have none.
func findAccount(v *pageRequest) (account, error) {
	all, policy, err := v.accounts()
	if err != nil || v.PathValue("name") == noUser {
		return account{Policy: policy}, err
	}
	if i := slices.IndexFunc(all, func(a account) bool { return a.Name == v.PathValue("name") }); i >= 0 {
		return all[i], nil
	}
	return account{}, &console.Error{Code: codeNoPage}
}

func viewUser(v *pageRequest) (*view, error) {
	a, err := findAccount(v)
	if err != nil || a.Name == "" {
		return nil, cmp.Or[error](err, &console.Error{Code: codeNoPage})
	}
	o := &view{Heading: a.Name, Lead: "Your site's directory or single sign-on manages this user."}
	if a.IsLocal() {
		o.Lead = "Role: " + string(a.Role) + ". Logs in with: " + and(a.Logins) + "."
	}
	o.Body = struct {
		account
		Do []offer
	}{a, userActions.offered(a, v.who, false)}
	return o, nil
}
