package member

import (
	"bytes"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/pollux-ha/pollux/cluster/auth"
	"github.com/pollux-ha/pollux/console"
)

// trusted reaches a member over TLS, and knows its cluster's CA.
func (m *machine) trusted() *http.Transport {
	m.t.Helper()
	ca, err := os.ReadFile(filepath.Join(m.cfg.PKIDir(), "ca.crt"))
	if err != nil {
		m.t.Fatal(err)
	}
	pool := x509.NewCertPool()
	pool.AppendCertsFromPEM(ca)
	return &http.Transport{TLSClientConfig: &tls.Config{RootCAs: pool, ServerName: m.cfg.Name}, DisableKeepAlives: true}
}

// browser sends requests to a member over TLS, as a third-party client does.
func (m *machine) browser() func(method, path, token string, body, into any) int {
	m.t.Helper()
	tr := m.trusted()
	return func(method, path, token string, body, into any) int {
		m.t.Helper()
		b, err := json.Marshal(body)
		if err != nil {
			m.t.Fatal(err)
		}
		r, err := http.NewRequestWithContext(m.t.Context(), method, "https://"+m.cfg.APIAddress+"/api/v1"+path, bytes.NewReader(b))
		if err != nil {
			m.t.Fatal(err)
		}
		if token != "" {
			r.Header.Set("Authorization", "Bearer "+token)
		}
		resp, err := (&http.Client{Transport: tr}).Do(r)
		if err != nil {
			m.t.Fatal(err)
		}
		defer resp.Body.Close()
		if into != nil && resp.StatusCode == http.StatusOK {
			if err := json.NewDecoder(resp.Body).Decode(into); err != nil {
				m.t.Error(err)
			}
		}
		return resp.StatusCode
	}
}

// A user who has logged in at one member is known at the other until logout, and operations are attributed to that
// user.
func TestLogin(t *testing.T) {
	t.Parallel()
	ctx := t.Context()
	a, b := pairWithAPI(t)
	const password = "correct horse battery"
	u, err := a.client.AddUser(ctx, console.AddUserRequest{Name: "ada", Role: auth.Administrator, Password: password})
	if err != nil || u.Token != "" || !slices.Equal(u.Logins, []string{console.LoginPassword}) {
		t.Fatalf("%+v %v", u, err)
	}
	if _, err := a.client.AddUser(ctx, console.AddUserRequest{Name: "bob", Role: auth.Viewer, Password: "short"}); !isCode(err, console.CodeRefused) {
		t.Errorf("a short password: %v", err)
	}
	atA, atB := a.browser(), b.browser()
	var s console.LoggedIn
	b.eventually("b knows the password", func() bool {
		return atB("POST", "/session", "", console.LoginRequest{Name: "ada", Password: password}, &s) == http.StatusOK
	})
	for name, q := range map[string]console.LoginRequest{
		"a wrong password": {Name: "ada", Password: password + "x"}, "nobody": {Name: "eve", Password: password}, "a token that is none": {Token: "x"},
	} {
		if status := atA("POST", "/session", "", q, nil); status != http.StatusUnauthorized {
			t.Errorf("%s: %d", name, status)
		}
	}
	// Its operations carry the user's name to the member that executes them.
	a.eventually("the session is good at a", func() bool { return atA("GET", "/users", s.Token, nil, nil) == http.StatusOK })
	decidedThrough(t, a, b, func(m *machine) *console.Client {
		c, err := console.NewUserClient(m.cfg.Name+"@"+m.cfg.APIAddress, s.Token)
		if err != nil {
			t.Fatal(err)
		}
		return c
	})
	// Another password ends it everywhere.
	if _, err := a.client.SetPassword(ctx, "ada", console.SetPasswordRequest{Password: "another long one"}); err != nil {
		t.Fatal(err)
	}
	b.eventually("b knows that the password was changed", func() bool { return atB("GET", "/session", s.Token, nil, nil) == http.StatusUnauthorized })
	if status := atA("POST", "/session", "", console.LoginRequest{Name: "ada", Password: "another long one"}, &s); status != http.StatusOK {
		t.Fatal(status)
	}
	if all, err := a.client.Sessions(ctx); err != nil || len(all) != 1 || all[0].User != "ada" || all[0].ID != s.Session.Session || all[0].From != "127.0.0.1" {
		t.Errorf("%+v %v", all, err)
	}
	if status := atA("DELETE", "/session", s.Token, nil, nil); status != http.StatusOK {
		t.Errorf("log out: %d", status)
	}
	b.eventually("b knows that she has logged out", func() bool { return atB("GET", "/session", s.Token, nil, nil) == http.StatusUnauthorized })
	events, err := a.client.Events(ctx, 1000, "")
	if err != nil {
		t.Fatal(err)
	}
	for _, what := range []string{"log in", "log out", "set a user's password"} {
		if !slices.ContainsFunc(events, func(e console.Event) bool { return e.Detail["what"] == what }) {
			t.Errorf("the event log has no %q", what)
		}
	}
}
