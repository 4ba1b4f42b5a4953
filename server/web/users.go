package web

import (
	"net/url"
	"slices"
	"time"

	"github.com/pollux-ha/pollux/cluster/auth"
	"github.com/pollux-ha/pollux/console"
	"github.com/pollux-ha/pollux/server/api"
)

// account is a user prepared for display.
type account struct {
	console.User
	Ended bool
	Self  bool
}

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

func viewUsers(v *pageRequest) (*view, error) {
	all, err := cachedGet[[]console.User](v, "/users")
	if err != nil {
		return nil, err
	}
	users, admins, soon := make([]account, len(all)), 0, 0
	now := time.Now()
	for i, u := range all {
		users[i] = account{User: u, Ended: !u.Expires.IsZero() && u.Expires.Before(now), Self: u.Name == v.who.Name}
		admins += b2i(u.Role == auth.Administrator && !users[i].Ended)
		soon += b2i(users[i].Ended)
	}
	o := &view{Heading: count(len(users), "user", "users") + ", " + count(admins, "administrator", "administrators")}
	if soon > 0 {
		o.Lead = count(soon, "token has", "tokens have") + " expired."
	}
	o.Body = struct {
		Users []account
		Roles []struct{ Role, Explanation string }
	}{users, roleDescriptions}
	return o, nil
}

// tokenView shows a new token, only once.
func tokenView(u console.NewUser) *view {
	return &view{Heading: "Token for " + u.Name, Lead: "The token is shown only once. Anyone who has it can act as " + u.Name + ", so share it securely.", Tone: toneWarning, Body: u}
}

// addUser creates a user with a token.
func addUser(v *pageRequest, q url.Values) (string, *view, error) {
	body := console.AddUserRequest{Name: q.Get("name"), Role: auth.Role(q.Get("role"))}
	if days := q.Get("days"); days != "" && days != "0" {
		n, err := parseNumber(q, "days", 1)
		if err != nil {
			return "", nil, err
		}
		body.Expires = time.Now().Add(time.Duration(min(n, 36500) * 24 * float64(time.Hour))).UTC()
	}
	var u console.NewUser
	if err := v.run(api.AddUser.Request("", body), &u); err != nil {
		return "", nil, err
	}
	return "", tokenView(u), nil
}

// viewUser shows the page for renewing a user's token or removing the user.
func viewUser(v *pageRequest) (*view, error) {
	all, err := cachedGet[[]console.User](v, "/users")
	if err != nil {
		return nil, err
	}
	name := v.PathValue("name")
	i := slices.IndexFunc(all, func(u console.User) bool { return u.Name == name })
	if i < 0 {
		return nil, &console.Error{Code: codeNoPage}
	}
	return &view{Heading: name, Lead: "Role: " + string(all[i].Role) + ".", Body: account{User: all[i], Self: name == v.who.Name}}, nil
}

func renewUser(v *pageRequest, _ url.Values) (string, *view, error) {
	var u console.NewUser
	err := v.run(api.RenewUser.Request(v.PathValue("name"), console.RenewUserRequest{}), &u)
	if err != nil {
		return "", nil, err
	}
	return "", tokenView(u), nil
}

func removeUser(v *pageRequest, q url.Values) (string, *view, error) {
	name := v.PathValue("name")
	if q.Get("name") != name {
		return "", nil, console.Errorf(console.CodeNeedsConfirmation, "The name you typed does not match %s. Nothing was changed.", name)
	}
	return "/users", nil, v.run(api.RemoveUser.Request(name, console.RemoveUserRequest{}), nil)
}
