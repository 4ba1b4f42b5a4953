package api

import (
	"net/http"
	"net/http/httptest"
	"testing"
)

// A user's own browser is distinguished from others behind its address, and from those of other users.
func TestKnownBrowsers(t *testing.T) {
	const site = "10.0.0.9"
	k := newKnownBrowsers()
	w := httptest.NewRecorder()
	k.remember(w.Header(), "ada")
	given := w.Result().Cookies()[0]
	if !given.HttpOnly || !given.Secure || given.SameSite != http.SameSiteStrictMode {
		t.Errorf("the cookie: %v", given)
	}
	place := func(k *knownBrowsers, user, value string) string {
		r := httptest.NewRequest(http.MethodPost, "https://a.example/login", nil)
		if value != "" {
			r.AddCookie(&http.Cookie{Name: knownCookie, Value: value})
		}
		return k.limitKey(r, user, site)
	}
	own := place(k, "ada", given.Value)
	if own == site || own != place(k, "ada", given.Value) {
		t.Errorf("ada's browser is %q", own)
	}
	for name, got := range map[string]string{
		"for another user": place(k, "bob", given.Value), "without a cookie": place(k, "ada", ""), "with a changed one": place(k, "ada", "x"+given.Value),
		"with another's": place(k, "ada", k.sign("bob", "x")), "after a restart": place(newKnownBrowsers(), "ada", given.Value),
	} {
		if got != site {
			t.Errorf("%s it is %q", name, got)
		}
	}
}
