package member

import (
	"net/http"
	"net/url"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/pollux-ha/pollux/cluster/auth"
	"github.com/pollux-ha/pollux/console"
)

func (m *machine) addUser(name string, role auth.Role) (token string) {
	m.t.Helper()
	u, err := m.client.AddUser(m.t.Context(), console.AddUserRequest{Name: name, Role: role})
	succeeds(m.t, err)
	return u.Token
}

func TestNoSessionWithoutTheCode(t *testing.T) {
	t.Parallel()
	a, _ := pairWithAPI(t)
	const password = "correct horse battery"
	token, ask := a.addUser("ada", auth.Administrator), a.browser()
	_, err := a.client.SetPassword(t.Context(), "ada", console.SetPasswordRequest{Password: password})
	succeeds(t, err)
	page := func(method, path, bearer string, form url.Values) *http.Response {
		r, err := http.NewRequestWithContext(t.Context(), method, "https://"+a.cfg.APIAddress+path, strings.NewReader(form.Encode()))
		succeeds(t, err)
		r.Header = http.Header{"Authorization": {"Bearer " + bearer}, "Sec-Fetch-Site": {"same-origin"}, "Content-Type": {"application/x-www-form-urlencoded"}}
		resp, err := a.trusted().RoundTrip(r)
		succeeds(t, err)
		succeeds(t, resp.Body.Close())
		return resp
	}
	var byToken, byPassword console.LoggedIn
	ask("POST", "/session", "", console.LoginRequest{Token: token}, &byToken)
	ask("POST", "/session", "", console.LoginRequest{Name: "ada", Password: password}, &byPassword)
	for _, bearer := range []string{token, byToken.Token, byPassword.Token} {
		if status := page("GET", "/users", bearer, nil).StatusCode; status != http.StatusOK {
			t.Fatalf("before codes are required: %d", status)
		}
	}
	_, err = a.client.SetCodes(t.Context(), "ada", console.SetCodesRequest{})
	succeeds(t, err)
	for what, succeeded := range map[string]bool{
		"a login by token":               ask("POST", "/session", "", console.LoginRequest{Token: token}, nil) == http.StatusOK,
		"the token in the login form":    len(page("POST", "/login", "", url.Values{"name": {"ada"}, "password": {token}}).Cookies()) > 0,
		"a page with the token":          page("GET", "/users", token, nil).StatusCode == http.StatusOK,
		"an earlier session by token":    ask("GET", "/session", byToken.Token, nil, nil) == http.StatusOK,
		"an earlier session by password": ask("GET", "/session", byPassword.Token, nil, nil) == http.StatusOK,
		"waiving the code by token":      ask("POST", "/users/ada/codes", token, console.SetCodesRequest{Off: true}, nil) == http.StatusOK,
		"a new secret by token":          ask("POST", "/users/ada/codes", token, console.SetCodesRequest{}, nil) == http.StatusOK,
		"a password change by token":     ask("POST", "/session/password", token, console.ChangePasswordRequest{Password: password, New: password + "2"}, nil) == http.StatusOK,
	} {
		if succeeded {
			t.Errorf("%s succeeded without a code", what)
		}
	}
	if status := ask("GET", "/users", token, nil, nil); status != http.StatusOK {
		t.Errorf("an API request with the token: %d", status)
	}
}

func TestAnAdministratorRemains(t *testing.T) {
	t.Parallel()
	a, b := pairWithAPI(t)
	remove := func(m *machine, name, token string, dryRun bool) bool {
		return m.browser()("DELETE", "/users/"+name, token, console.RemoveUserRequest{DryRun: dryRun}, nil) == http.StatusOK
	}
	a.addUser("wall", auth.Viewer)
	expired, err := a.client.AddUser(t.Context(), console.AddUserRequest{Name: "expired", Role: auth.Administrator, Expires: time.Now().Add(3 * time.Second)})
	succeeds(t, err)
	a.eventually("the token has expired", func() bool { return !time.Now().Before(expired.Expires) })
	name, token := "ada", a.addUser("ada", auth.Administrator)
	if remove(a, name, token, true) || remove(a, name, token, false) {
		t.Fatal("the last administrator who can log in was removed")
	}
	for _, other := range []string{"bob", "cy", "dee", "eli", "fay"} { // two remove themselves at once, at different members
		otherToken := b.addUser(other, auth.Administrator)
		a.eventually("a knows "+other, func() bool { return remove(a, name, token, true) })
		var atA, atB bool
		var both sync.WaitGroup
		both.Go(func() { atA = remove(a, name, token, false) })
		both.Go(func() { atB = remove(b, other, otherToken, false) })
		if both.Wait(); atA == atB {
			t.Fatalf("%s removed: %v, %s removed: %v", name, atA, other, atB)
		}
		if atA {
			name, token = other, otherToken
		}
	}
	_, err = a.client.RemoveUser(t.Context(), name, console.RemoveUserRequest{})
	succeeds(t, err)
}

func TestRequiredCodesLimitSessions(t *testing.T) {
	t.Parallel()
	a, _ := pairWithAPI(t)
	ctx, ask := t.Context(), a.browser()
	admin, wall := a.addUser("script", auth.Administrator), a.addUser("wall", auth.Viewer)
	succeeds(t, second(a.client.AddUser(ctx, console.AddUserRequest{Name: "ada", Role: auth.Administrator, Password: consolePassword})))
	var ada, script, kiosk console.LoggedIn
	ask("POST", "/session", "", console.LoginRequest{Name: "ada", Password: consolePassword}, &ada)
	ask("POST", "/session", "", console.LoginRequest{Token: admin}, &script)
	ask("POST", "/session", "", console.LoginRequest{Token: wall}, &kiosk)
	on, off := console.SetLoginPolicyRequest{RequireCodes: new(true)}, console.SetLoginPolicyRequest{RequireCodes: new(false)}
	expect := func(what string, status int, allowed bool) {
		t.Helper()
		if (status == http.StatusOK) != allowed {
			t.Errorf("%s: status %d", what, status)
		}
	}
	expect("locking oneself out", ask("POST", "/login-policy", admin, on, nil), false)
	succeeds(t, second(a.client.SetLoginPolicy(ctx, on)))
	expect("a query without codes", ask("GET", "/status", ada.Token, nil, nil), false)
	expect("a handover without codes", ask("GET", "/session/handover", ada.Token, nil, nil), false)
	expect("waiving them without codes", ask("POST", "/login-policy", ada.Token, off, nil), false)
	expect("asking for a secret", ask("POST", "/session/codes", ada.Token, console.OwnCodesRequest{}, nil), true)
	expect("an earlier session by token", ask("GET", "/status", script.Token, nil, nil), false)
	expect("a login by token", ask("POST", "/session", "", console.LoginRequest{Token: admin}, nil), false)
	expect("waiving them by token", ask("POST", "/login-policy", admin, off, nil), false)
	expect("the API by token", ask("GET", "/status", admin, nil, nil), true)
	expect("a wall display", ask("GET", "/status", kiosk.Token, nil, nil), true)

	succeeds(t, second(a.client.SetLoginPolicy(ctx, off)))
	for _, role := range []auth.Role{auth.Administrator, auth.Viewer} {
		succeeds(t, second(a.client.SetRole(ctx, "wall", console.SetRoleRequest{Role: role})))
		expect("a session from before a change of role", ask("GET", "/status", kiosk.Token, nil, nil), false)
		expect("the token with its new role", ask("GET", "/users", wall, nil, nil), role == auth.Administrator)
	}
}
