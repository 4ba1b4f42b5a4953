package member

import (
	"net/http"
	"net/url"
	"strings"
	"testing"
	"time"

	"github.com/pollux-ha/pollux/cluster/auth"
	"github.com/pollux-ha/pollux/cluster/auth/sessions"
	"github.com/pollux-ha/pollux/console"
)

// A viewer's token begins a long-lived session for a wall display, but not for an API client, which logs in repeatedly.
func TestWhoseSessionsLast(t *testing.T) {
	t.Parallel()
	ctx := t.Context()
	a := newMachine(t, "a")
	if _, err := Init(a.cfg); err != nil {
		t.Fatal(err)
	}
	a.cfg.APIAddress = freeAddress(t)
	a.start()
	a.catchesUp()
	u, err := a.client.AddUser(ctx, console.AddUserRequest{Name: "wall", Role: auth.Viewer})
	if err != nil {
		t.Fatal(err)
	}
	var s console.LoggedIn
	if status := a.browser()("POST", "/session", "", console.LoginRequest{Token: u.Token}, &s); status != http.StatusOK || time.Until(s.Ends) > sessions.MaxLifetime {
		t.Errorf("an API client: %d, it ends on %v", status, s.Ends)
	}
	form := url.Values{"name": {"wall"}, "password": {u.Token}}.Encode()
	r, err := http.NewRequestWithContext(ctx, http.MethodPost, "https://"+a.cfg.APIAddress+"/login", strings.NewReader(form))
	if err != nil {
		t.Fatal(err)
	}
	r.Header.Set("Content-Type", "application/x-www-form-urlencoded")
	r.Header.Set("Origin", "https://"+a.cfg.APIAddress)
	resp, err := a.trusted().RoundTrip(r)
	if err != nil {
		t.Fatal(err)
	}
	resp.Body.Close()
	all, err := a.client.Sessions(ctx)
	if err != nil || resp.StatusCode != http.StatusSeeOther || len(all) != 2 {
		t.Fatalf("the login page: %s, sessions %+v %v", resp.Status, all, err)
	}
	for _, one := range all {
		if screen := one.ID != s.Session.Session; screen != (time.Until(one.Ends) > 300*24*time.Hour) {
			t.Errorf("by the login page: %v, and it ends on %v", screen, one.Ends)
		}
	}
}
