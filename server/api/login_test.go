package api

import (
	"fmt"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"go.uber.org/zap"

	"github.com/pollux-ha/pollux/cluster/auth"
	"github.com/pollux-ha/pollux/cluster/consensus"
	"github.com/pollux-ha/pollux/console"
	"github.com/pollux-ha/pollux/internal/errdefs"
)

func TestWhereALoginLeads(t *testing.T) {
	for path, want := range map[string]string{
		"/guests/ehr?x=1": "/guests/ehr?x=1", "": "/", "guests": "/", "//example.org/": "/", "https://example.org/": "/", "/\\example.org": "/",
		"/login": "/", "/leave": "/", "/a\r\nSet-Cookie: x": "/", "/%2fexample.org": "/%2fexample.org", "javascript:alert(1)": "/",
	} {
		if got := safeRedirect(path); got != want {
			t.Errorf("%q leads to %q, not to %q", path, got, want)
		}
	}
}

// Who guesses is slowed down, on all members together. Neither another address with the same name nor a good password is.
func TestAttemptsAreLimited(t *testing.T) {
	now := time.Unix(1e9, 0)
	const members = 3
	tries := 0
	var all [members]attempts
	for i := range all {
		all[i] = newAttempts()
		for range 100 {
			if wait, _ := all[i].take("10.0.0.9", "ada", members, now); wait == 0 {
				tries++
			}
		}
	}
	if tries > passwordBurst {
		t.Errorf("%d attempts at once, on %d members", tries, members)
	}
	if wait, _ := all[0].take("10.0.0.7", "ada", members, now); wait > 0 {
		t.Errorf("ada has to wait for %v at her own workstation", wait)
	}
	for range 1000 {
		wait, back := all[0].take("10.0.0.8", "ada", members, now)
		if wait > 0 {
			t.Fatal("good passwords count")
		}
		back()
	}
}

// After some wrong passwords the right one is accepted at the announced retry time, even if the user tried again
// earlier. Other names that were refused at the same address cost the user nothing.
func TestTheNextAttemptIsWhenItWasAnnounced(t *testing.T) {
	for members := 1; members <= 7; members++ {
		a, now := newAttempts(), time.Unix(1e9, 0)
		try := func() time.Duration {
			wait, _ := a.take("10.0.0.9", "ada", members, now)
			return wait
		}
		for try() == 0 {
		}
		for range 1000 {
			try()
		}
		now = now.Add(try())
		if wait := try(); wait != 0 {
			t.Errorf("%d members: he has waited, and has to wait for another %v", members, wait)
		}
		if wait, _ := a.take("10.0.0.9", "bob", members, now); wait != 0 {
			t.Errorf("%d members: refused attempts of ada keep bob out for %v", members, wait)
		}
	}
}

// A browser without a session is led to the login, and a link of another site to where it points once the browser shows its cookie.
func TestBrowsersAreLedToTheLogin(t *testing.T) {
	b := openBooth(t)
	b.server.Mount(http.NotFoundHandler())
	c := b.client()
	c.CheckRedirect = func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse }
	get := func(path string, headers ...string) *http.Response {
		t.Helper()
		r, err := http.NewRequestWithContext(t.Context(), http.MethodGet, "https://"+b.address()+path, nil)
		if err != nil {
			t.Fatal(err)
		}
		for i := 0; i < len(headers); i += 2 {
			r.Header.Set(headers[i], headers[i+1])
		}
		resp, err := c.Do(r)
		if err != nil {
			t.Fatal(err)
		}
		resp.Body.Close()
		return resp
	}
	if r := get("/guests/ehr?x=1", "Accept", "text/html"); r.StatusCode != http.StatusSeeOther || r.Header.Get("Location") != "/login?next=%2Fguests%2Fehr%3Fx%3D1" {
		t.Errorf("%s %v", r.Status, r.Header)
	}
	if r := get("/guests/ehr", "Accept", "text/html", "Sec-Fetch-Site", "cross-site"); r.StatusCode != http.StatusOK || r.Header.Get("Refresh") != "0; url=/guests/ehr" {
		t.Errorf("from another site: %s %v", r.Status, r.Header)
	}
	for _, r := range []*http.Response{get("/guests/ehr"), get("/api/v1/status", "Accept", "text/html")} {
		if r.StatusCode != http.StatusUnauthorized || !strings.HasPrefix(r.Header.Get("Content-Type"), "application/json") {
			t.Errorf("an API client: %s %v", r.Status, r.Header)
		}
	}
	// Another user may log in at the same browser, which keeps its connection.
	for _, name := range []string{"jane", "joe"} {
		if r := b.byCookie(c, b.session(b.user(name, auth.Viewer)), "GET", "/api/v1/status"); r.StatusCode != http.StatusOK {
			t.Errorf("%s: %s", name, r.Status)
		}
	}
}

// Pressing "Log out" leaves no cookie behind, whatever happens to the session.
func TestLoggingOutWhereTheSessionCannotEnd(t *testing.T) {
	s := &Server{log: zap.NewNop(), guard: newGuard(nil, nil)}
	for _, tc := range []struct {
		what     string
		err      error
		origin   string
		status   int
		wantText string // "": no page
		leaves   bool
	}{
		{logoutFormRoute, fmt.Errorf("the session goes on until 12:00 UTC: %w", consensus.ErrNoQuorum), "https://a.example", http.StatusServiceUnavailable, "This browser is logged out, but its session could not be ended: the cluster has no quorum", true},
		{logoutFormRoute, fmt.Errorf("%w: upgrade b first", errdefs.ErrRefused), "https://a.example", http.StatusConflict, "upgrade b first", true},
		{logoutFormRoute, console.Errorf(console.CodeUnauthorized, "the session has ended"), "https://a.example", http.StatusSeeOther, "", true},
		{logoutAPIRoute, fmt.Errorf("x: %w", consensus.ErrNoQuorum), "https://a.example", http.StatusServiceUnavailable, "", true},
		{logoutFormRoute, console.Errorf(console.CodeForbidden, "another site"), "https://b.example", http.StatusForbidden, "", false},
	} {
		method, path, _ := strings.Cut(tc.what, " ")
		r := httptest.NewRequest(method, "https://a.example"+path, nil)
		r = r.WithContext(console.WithOrigin(r.Context(), &net.UnixConn{})) // at the Unix socket, where everybody is let in
		r.Header.Set("Origin", tc.origin)
		w := httptest.NewRecorder()
		s.answer(w, r, endpoint{pattern: tc.what, answer: func(*http.Request) (any, error) { return nil, tc.err }})
		cookies := w.Result().Cookies()
		if left := len(cookies) == 1 && cookies[0].Name == cookieName && cookies[0].MaxAge < 0; left != tc.leaves || w.Code != tc.status {
			t.Errorf("%s, %v: %d, cookies %v", tc.what, tc.err, w.Code, cookies)
		}
		if page := strings.HasPrefix(w.Header().Get("Content-Type"), "text/html"); page != (tc.wantText != "") && w.Code != http.StatusSeeOther || !strings.Contains(w.Body.String(), tc.wantText) {
			t.Errorf("%s, %v: %s", tc.what, tc.err, w.Body)
		}
	}
}
