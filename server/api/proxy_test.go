package api

import (
	"encoding/base64"
	"encoding/json"
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"go.uber.org/zap"

	"github.com/pollux-ha/pollux/cluster/auth"
	"github.com/pollux-ha/pollux/cluster/auth/sso"
	"github.com/pollux-ha/pollux/cluster/config"
)

// A proxy may use another name for the member than the browser does. The browser knows that the page is this member's,
// and if it does not declare that, the response names the setting.
func TestAProxyThatChangesTheHost(t *testing.T) {
	ask := func(headers ...string) *http.Request {
		r := httptest.NewRequest(http.MethodPost, "https://10.77.1.1:7702/login", nil)
		for i := 0; i < len(headers); i += 2 {
			r.Header.Set(headers[i], headers[i+1])
		}
		return r
	}
	const outside = "https://pollux.example.org"
	if r := ask("Origin", outside, "Sec-Fetch-Site", "same-origin"); !sameSite(r) || externalOrigin(r) != outside {
		t.Errorf("a browser that knows: %v, it comes back to %s", sameSite(r), externalOrigin(r))
	}
	old := ask("Origin", outside)
	if why := errCrossSite(old).Error(); sameSite(old) || !strings.Contains(why, "proxy_set_header Host") || externalOrigin(old) != "https://10.77.1.1:7702" {
		t.Errorf("an old browser: %s", why)
	}
	evil := ask("Origin", "https://evil.example", "Sec-Fetch-Site", "cross-site")
	if why := errCrossSite(evil).Error(); sameSite(evil) || strings.Contains(why, "proxy") || externalOrigin(evil) != "https://10.77.1.1:7702" {
		t.Errorf("another site: %s", why)
	}
}

// The provider's message is shown only to a user who has begun a login there: anyone can make a link with arbitrary
// text in it.
func TestALinkPutsNothingOnTheLoginPage(t *testing.T) {
	s := &Server{log: zap.NewNop(), guard: newGuard(nil, func(string, map[string]any) {}), provider: sso.NewProvider(config.OIDC{}, nil)}
	shows := func(pending *sso.Pending) string {
		r := httptest.NewRequest(http.MethodGet, "https://a.example/login/provider/back?state=S&error=access_denied&error_description=Call+555-0100", nil)
		if pending != nil {
			b, err := json.Marshal(pending)
			if err != nil {
				t.Fatal(err)
			}
			r.AddCookie(&http.Cookie{Name: pendingCookie, Value: base64.RawURLEncoding.EncodeToString(b)})
		}
		v, err := s.fromProvider(r)
		if err != nil {
			t.Fatal(err)
		}
		w := httptest.NewRecorder()
		v.(page)(w, r)
		return w.Body.String()
	}
	for name, p := range map[string]*sso.Pending{"no login": nil, "another login": {State: "T"}, "an empty one": {}} {
		if text := shows(p); strings.Contains(text, "555") || !strings.Contains(text, "start again") {
			t.Errorf("%s: %s", name, text)
		}
	}
	if text := shows(&sso.Pending{State: "S"}); !strings.Contains(text, "access_denied Call 555-0100") {
		t.Errorf("the login that was begun here: %s", text)
	}
}

// A whole site may be behind one address. One user's failed or too frequent requests lock no other user out.
func TestManyBehindOneAddress(t *testing.T) {
	const site = "10.0.0.9"
	a, now := newAttempts(), time.Unix(1e9, 0)
	clock := func() time.Time { return now }
	for i := range 20 * loginBurst { // wrong ones, for any names
		a.take(site, fmt.Sprint("name", i), 1, now)
		a.addresses.TakeN(site, 1, now)
	}
	if wait, _ := a.take(site, "bob", 1, now); wait != 0 {
		t.Errorf("bob has to wait for %v", wait)
	}
	now = now.Add(time.Second) // what a pause takes, at most
	if _, err := a.pace(t.Context(), site, 1, clock); err != nil {
		t.Errorf("bob's password is not checked: %v", err)
	}
	b := openBooth(t)
	jane, joe := b.user("jane", auth.Viewer), b.user("joe", auth.Viewer)
	c := b.client()
	for range addressBurst + 1 {
		b.ask(c, "", "GET", "/livez", "")
	}
	if status, _ := b.ask(c, "nobody's", "GET", "/api/v1/status", ""); status != http.StatusTooManyRequests {
		t.Errorf("an unauthenticated client that asks too often: %d", status)
	}
	if status, text := b.ask(b.client(), jane, "GET", "/api/v1/status", ""); status != http.StatusOK {
		t.Errorf("a user from there: %d %s", status, text)
	}
	if status, text := b.ask(b.client(), "", "GET", "/login", ""); status != http.StatusOK {
		t.Errorf("the login page from there: %d %s", status, text)
	}
	// A proxy sends the requests of many users on one connection.
	shared := b.client()
	for _, token := range []string{jane, joe, jane} {
		r, err := http.NewRequestWithContext(t.Context(), http.MethodGet, "https://"+b.address()+"/api/v1/status", nil)
		if err != nil {
			t.Fatal(err)
		}
		r.Header.Set("Authorization", "Bearer "+token)
		r.Header.Set("X-Forwarded-For", site)
		resp, err := shared.Do(r)
		if err != nil {
			t.Fatal(err)
		}
		resp.Body.Close()
		if resp.StatusCode != http.StatusOK {
			t.Errorf("on a proxy's connection: %s", resp.Status)
		}
	}
}
