package api

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"github.com/pollux-ha/pollux/cluster/auth"
	"github.com/pollux-ha/pollux/cluster/auth/sessions"
	"github.com/pollux-ha/pollux/console"
)

// sessionVerifier returns what the booth's member knows of sessions: users who have begun them with their tokens.
func (b *booth) sessionVerifier() sessions.Verifier {
	return sessions.Verifier{
		Open: b.id.Open,
		VerifyUser: func(_ sessions.Grant, purpose string, word auth.Signed) (auth.User, error) {
			return b.table.Open(purpose, word, b.clock)
		},
		Ended: func(id string) bool { return b.ended[id] },
	}
}

func (b *booth) openSession(shown string) (*sessions.Session, auth.User, error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.sessionVerifier().Parse(shown, b.clock)
}

func (b *booth) now() time.Time {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.clock
}

// session has a user log in with his token.
func (b *booth) session(token string) *sessions.Session {
	b.t.Helper()
	t, err := auth.ParseToken(token)
	if err != nil {
		b.t.Fatal(err)
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	s, err := sessions.New(sessions.Grant{User: t.Name, Way: sessions.ByToken}, t, b.clock)
	if err == nil {
		err = s.Renew(b.id.Sign, b.clock)
	}
	if err != nil {
		b.t.Fatal(err)
	}
	return s
}

func (b *booth) byCookie(c *http.Client, s *sessions.Session, method, path string, headers ...string) *http.Response {
	b.t.Helper()
	r, err := http.NewRequestWithContext(b.t.Context(), method, "https://"+b.address()+path, strings.NewReader("{}"))
	if err != nil {
		b.t.Fatal(err)
	}
	r.Header.Set("Cookie", cookieName+"="+s.String())
	for i := 0; i < len(headers); i += 2 {
		r.Header.Set(headers[i], headers[i+1])
	}
	resp, err := c.Do(r)
	if err != nil {
		b.t.Fatal(err)
	}
	resp.Body.Close()
	return resp
}

// What the browser shows by itself counts for a change only where the page of this very member has asked.
func TestRequestsOfOtherSites(t *testing.T) {
	b := openBooth(t)
	s := b.session(b.user("jane", auth.Administrator))
	own := "https://" + b.address()
	for _, tc := range []struct {
		name, method string
		headers      []string
		status       int
	}{
		{"looks", "GET", nil, http.StatusOK},
		{"changes", "POST", []string{"Origin", own, "Sec-Fetch-Site", "same-origin"}, http.StatusOK},
		{"an old browser", "POST", []string{"Origin", own}, http.StatusOK},
		{"no origin", "POST", nil, http.StatusForbidden},
		{"another site", "POST", []string{"Origin", "https://example.org", "Sec-Fetch-Site", "cross-site"}, http.StatusForbidden},
		{"another port", "POST", []string{"Origin", "https://127.0.0.1", "Sec-Fetch-Site", "same-site"}, http.StatusForbidden},
		{"a sandbox", "POST", []string{"Origin", "null"}, http.StatusForbidden},
		{"no TLS", "POST", []string{"Origin", strings.Replace(own, "https", "http", 1)}, http.StatusForbidden},
	} {
		if got := b.byCookie(b.client(), s, tc.method, "/api/v1/guests", tc.headers...); got.StatusCode != tc.status {
			t.Errorf("%s: %s, want %d", tc.name, got.Status, tc.status)
		}
	}
}

func TestSessionsEnd(t *testing.T) {
	b := openBooth(t)
	token := b.user("jane", auth.Viewer)
	c := b.client()
	// Used all the time, it lasts for 12 hours; the browser gets the renewed one.
	s := b.session(token)
	lasted := time.Duration(0)
	for ; lasted < 24*time.Hour; lasted += 20 * time.Minute {
		resp := b.byCookie(c, s, "GET", "/api/v1/status")
		if resp.StatusCode == http.StatusUnauthorized {
			break
		}
		for _, k := range resp.Cookies() {
			if !k.HttpOnly || !k.Secure || k.SameSite != http.SameSiteStrictMode {
				t.Errorf("the cookie: %v", k)
			}
			var err error
			if s, _, err = b.openSession(k.Value); err != nil {
				t.Fatal(err)
			}
		}
		b.later(20 * time.Minute)
	}
	if lasted != sessions.MaxLifetime {
		t.Errorf("it has lasted for %v", lasted)
	}
	// What a page asks by itself does not keep it.
	s = b.session(token)
	for _, want := range []int{http.StatusOK, http.StatusOK, http.StatusUnauthorized} {
		resp := b.byCookie(c, s, "GET", "/api/v1/status", "Sec-Fetch-Dest", "empty")
		if resp.StatusCode != want || len(resp.Cookies()) != 0 {
			t.Errorf("%s, want %d; %v", resp.Status, want, resp.Cookies())
		}
		b.later(sessions.IdleTimeout / 2)
	}
	// A screen on a wall keeps its session.
	tok, err := auth.ParseToken(token)
	if err != nil {
		t.Fatal(err)
	}
	if s, err = sessions.New(sessions.Grant{User: "jane", Way: sessions.ByToken, Ends: b.now().Add(sessions.MaxKioskLifetime).Unix()}, tok, b.now()); err == nil {
		err = s.Renew(b.id.Sign, b.now())
	}
	if err != nil {
		t.Fatal(err)
	}
	for range 100 {
		resp := b.byCookie(c, s, "GET", "/api/v1/status", "Sec-Fetch-Dest", "empty")
		if resp.StatusCode != http.StatusOK {
			t.Fatalf("the screen: %s", resp.Status)
		}
		for _, k := range resp.Cookies() {
			if s, _, err = b.openSession(k.Value); err != nil {
				t.Fatal(err)
			}
		}
		b.later(20 * time.Minute)
	}
	// Once ended, it is refused, and does not count as any user's attempt.
	s = b.session(token)
	b.mu.Lock()
	b.ended = map[string]bool{s.ID: true}
	b.mu.Unlock()
	if resp := b.byCookie(c, s, "GET", "/api/v1/status"); resp.StatusCode != http.StatusUnauthorized {
		t.Errorf("it was ended: %s", resp.Status)
	}
	// With the user's token ends what was begun with it.
	s = b.session(token)
	b.mu.Lock()
	u := b.table.Users["jane"]
	b.table.Apply(auth.Change{Remove: &u})
	b.mu.Unlock()
	if resp := b.byCookie(c, s, "GET", "/api/v1/status"); resp.StatusCode != http.StatusUnauthorized {
		t.Errorf("a removed user: %s", resp.Status)
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	if len(b.recorded) != 0 {
		t.Errorf("recorded: %v", b.recorded)
	}
}

// A page asks as its reader, and may no more than he.
func TestPagesAskAsTheirReader(t *testing.T) {
	b := openBooth(t)
	errCh := make(chan error, 1)
	b.server.Mount(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		c, _ := CallerOf(r)
		var pattern string
		err := b.server.Ask(r, r.Method, r.URL.Query().Get("ask"), signed{"somebody else"}, &pattern)
		w.Header().Set("Caller", c.Name+" "+string(c.Role)+" "+c.Session)
		w.Header().Set("Said", pattern)
		errCh <- err
	}))
	s := b.session(b.user("jane", auth.Operator))
	own := []string{"Origin", "https://" + b.address()}
	resp := b.byCookie(b.client(), s, "POST", "/order?ask=/api/v1/guests/g/start", own...)
	if err := <-errCh; err != nil || resp.Header.Get("Caller") != "jane operator "+s.ID || resp.Header.Get("Said") != "POST /api/v1/guests/{name}/start" {
		t.Errorf("%v %v", err, resp.Header)
	}
	if all := b.asked(); len(all) != 1 || !strings.HasPrefix(all[0], "user:jane ") {
		t.Errorf("asked as %v", all)
	}
	b.byCookie(b.client(), s, "POST", "/order?ask=/api/v1/users", own...)
	if err := explain(<-errCh); err.Code != console.CodeForbidden {
		t.Errorf("an operator makes a user: %v", err)
	}
	if status, _ := b.ask(b.client(), "", "GET", "/page", ""); status != http.StatusUnauthorized {
		t.Errorf("a page without a login: %d", status)
	}
}

// The page of a member that has died continues at another one, for the user who was logged in.
func TestHandover(t *testing.T) {
	b := openBooth(t)
	s := b.session(b.user("jane", auth.Operator))
	var given console.Handover
	b.server.Mount(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		v, err := b.server.handOver(r)
		if err != nil {
			t.Error(err)
			return
		}
		given = v.(console.Handover)
	}))
	b.byCookie(b.client(), s, "GET", "/", "Sec-Fetch-Dest", "empty")
	goesOn := func(origin string) (any, error) {
		r := httptest.NewRequest("POST", "https://b.example:7702/api/v1/session/continue", strings.NewReader(fmt.Sprintf(`{"token":%q}`, given.Token)))
		r.Header.Set("Origin", origin)
		return b.server.continueSession(r)
	}
	if v, err := goesOn("https://elsewhere.example"); err == nil {
		t.Errorf("for a page of another site: %v", v)
	}
	v, err := goesOn("https://b.example:7702")
	if c, ok := v.(withCookie); err != nil || !ok || c.session.ID != s.ID || c.answer.(console.Session).Name != "jane" || c.session.Until.Before(b.server.guard.now().Add(sessions.IdleTimeout/2)) {
		t.Errorf("%+v %v", v, err)
	}
	b.later(handoverLifetime)
	if v, err := goesOn("https://b.example:7702"); err == nil {
		t.Errorf("after %v: %v", handoverLifetime, v)
	}
}
