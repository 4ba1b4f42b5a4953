package web

import (
	"cmp"
	"encoding/json"
	"strings"
	"time"

	"github.com/pollux-ha/pollux/cluster/auth"
	"github.com/pollux-ha/pollux/cluster/backup/restorepoint"
	"github.com/pollux-ha/pollux/console"
	"github.com/pollux-ha/pollux/server/api"
)

// noUser stands in the URLs of actions on the user list. No user can have that name.
const noUser = "_all"

type userField = field[account]

var (
	userName = userField{Name: "user", Field: "name", Label: "Name", Must: true, Help: "Lowercase letters, digits, dots and hyphens"}
	userRole = userField{Name: "role", Label: "Role", Must: true, Now: func(a account) string { return string(cmp.Or(a.Role, auth.Viewer)) },
		Options: func(*pageRequest, account) (all []option) {
			for _, r := range roleDescriptions {
				all = append(all, option{r.Role, r.Role + ": " + r.Explanation})
			}
			return all
		}}
	newPassword = []userField{
		{Name: "password", Label: "New password", Help: "At least 10 characters", Must: true, Secret: true},
		{Name: "again", Label: "Confirm new password", Must: true, Secret: true},
	}
)

func isUserList(a account) bool { return a.Name == "" }

var userActions = actionSet[account]{
	noun: "user", page: "/users/", after: "/users", find: findAccount,
	name: func(a account) string { return a.Name },
	formatNotice: func(notice string, a account) string {
		if a.Self {
			notice += " This is your own account."
		}
		return strings.ReplaceAll(notice, "%[1]s", a.Name)
	},
	actions: []action[account]{
		{ID: "new", Title: "Create user", heading: "New user", applies: isUserList, gone: true, Notice: "The user logs in to the web console with this password, and can change it there.",
			Fields: append([]userField{userName, userRole}, newPassword...),
			call: bind(api.AddUser, func(_ account, q *formValues) console.AddUserRequest {
				return console.AddUserRequest{Name: q.text("user"), Role: auth.Role(q.Get("role")), Password: confirmedPassword(q)}
			})},
		{ID: "new-token", Title: "Create user", heading: "New user with an API token", applies: isUserList, gone: true, result: showUserToken, Notice: "For a script, a monitoring system or a wall display.",
			Fields: []userField{userName, userRole, {Name: "days", Field: "expires", Label: "Token expires after (days)", Zero: "never", Now: func(account) string { return "365" }}},
			call: bind(api.AddUser, func(_ account, q *formValues) console.AddUserRequest {
				r := console.AddUserRequest{Name: q.text("user"), Role: auth.Role(q.Get("role"))}
				if days := q.number("days", 1); days > 0 {
					r.Expires = time.Now().Add(time.Duration(min(days, 36500) * 24 * float64(time.Hour))).UTC()
				}
				return r
			})},
		{ID: "require-codes", Title: "Require one-time codes", heading: "Require one-time codes of all local users?", applies: isUserList, gone: true, checked: true, preview: consequences, call: setLoginPolicy(true),
			Notice: "Users enable them after their next login. Tokens then work only for the API, except those of viewers without a password, such as wall displays."},
		{ID: "waive-codes", Title: "Make one-time codes optional", heading: "Make one-time codes optional?", applies: isUserList, gone: true, call: setLoginPolicy(false),
			Notice: "Users who have enabled them keep them."},
		{ID: "role", Title: "Change role", applies: account.IsLocal, Fields: []userField{userRole}, Notice: "The sessions of %[1]s end. Tokens stay valid, with the new role.",
			call: bind(api.SetRole, func(_ account, q *formValues) console.SetRoleRequest {
				return console.SetRoleRequest{Role: auth.Role(q.Get("role"))}
			})},
		{ID: "password", Title: "Set password", applies: account.IsLocal, Fields: newPassword, Notice: "Sessions that began with the old password of %[1]s end. One-time codes stay as they are.",
			call: bind(api.SetPassword, func(_ account, q *formValues) console.SetPasswordRequest {
				return console.SetPasswordRequest{Password: confirmedPassword(q)}
			})},
		{ID: "codes", Title: "Set up one-time codes", applies: func(a account) bool { return a.HasPassword() && !a.HasCodes() && !a.Self }, result: showUserCodes, checked: true,
			Notice: "Shows a key for the authenticator app of %[1]s, whose sessions end. Users can also do this under Your account.",
			call:   bind(api.SetCodes, func(account, *formValues) console.SetCodesRequest { return console.SetCodesRequest{} })},
		{ID: "reset-codes", Title: "Reset one-time codes", Typed: true, applies: account.HasCodes,
			Notice: "For a lost phone: the sessions of %[1]s end. The user can log in with the password alone, and then enable codes again.",
			call:   bind(api.SetCodes, func(account, *formValues) console.SetCodesRequest { return console.SetCodesRequest{Off: true} })},
		{ID: "renew", Title: "Issue new token", applies: account.IsLocal, result: showUserToken, checked: true, Notice: "A previous token of %[1]s stays valid for one week, so that clients can be updated.",
			call: bind(api.RenewUser, func(account, *formValues) console.RenewUserRequest { return console.RenewUserRequest{} })},
		{ID: "logout", Title: "End sessions", gone: true, applies: func(a account) bool { return len(a.Sessions) > 0 }, Notice: "%[1]s has to log in again.",
			Fields: []userField{{Name: "session", Label: "Session", Options: sessionOptions}},
			call: bind(api.EndSessions, func(_ account, q *formValues) console.EndSessionsRequest {
				return console.EndSessionsRequest{Session: q.Get("session")}
			})},
		{ID: "remove", Title: "Remove", Typed: true, gone: true, checked: true, applies: account.IsLocal, Notice: "%[1]s loses access immediately.",
			call: bind(api.RemoveUser, func(account, *formValues) console.RemoveUserRequest { return console.RemoveUserRequest{} })},
	},
}

func confirmedPassword(q *formValues) string {
	if q.Get("password") != q.Get("again") {
		q.err = errPasswordsDiffer
	}
	return q.Get("password")
}

func setLoginPolicy(require bool) binding[account] {
	return bind(api.SetLoginPolicy, func(account, *formValues) console.SetLoginPolicyRequest {
		return console.SetLoginPolicyRequest{RequireCodes: &require}
	})
}

func sessionOptions(_ *pageRequest, a account) []option {
	all := []option{{"", "all"}}
	for _, s := range a.Sessions {
		all = append(all, option{s.ID, "from " + s.From + ", since " + restorepoint.FormatTime(s.Begun)})
	}
	return all
}

func showUserToken(_ account, response json.RawMessage) (*view, string, error) {
	var u console.NewUser
	err := json.Unmarshal(response, &u)
	return &view{Heading: "Token for " + u.Name, Lead: "The token is shown only once. Anyone who has it can act as " + u.Name + ", so share it securely.", Tone: toneWarning}, u.Token, err
}

func showUserCodes(a account, response json.RawMessage) (*view, string, error) {
	var c console.Codes
	err := json.Unmarshal(response, &c)
	return &view{Heading: "One-time codes for " + a.Name, Lead: "Scan this with the user's authenticator app. It is shown only once.", Tone: toneWarning, form: "usercodes"}, c.URI, err
}
