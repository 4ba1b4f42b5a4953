package api

import (
	"context"
	"encoding/json"
	"errors"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/pollux-ha/pollux/cluster/auth"
	"github.com/pollux-ha/pollux/console"
)

// A client that requests a route that the API does not have gets an API error, whether or not there are pages.
func TestUnknownRoutesAreNoPages(t *testing.T) {
	b := openBooth(t)
	token := b.user("jane", auth.Administrator)
	b.server.Mount(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { _, _ = w.Write([]byte("<!doctype html>")) }))
	c := b.client()
	for _, q := range []string{"GET /api/v1/typo", "PUT /api/v1/status", "GET /api/v2/status", "DELETE /metrics", "POST /livez", "PUT /readyz"} {
		method, path, _ := strings.Cut(q, " ")
		resp, text := b.response(c, token, method, path, "")
		var got console.Error
		err := json.Unmarshal([]byte(text), &got)
		if err != nil || resp.StatusCode != console.CodeInvalid.HTTPStatus() || got.Code != console.CodeInvalid || !strings.Contains(got.Message, "there is no "+q) || resp.Header.Get("Content-Type") != "application/json" {
			t.Errorf("%s: %s %s", q, resp.Status, text)
		}
	}
	if status, text := b.ask(c, token, "GET", "/apiary", ""); status != http.StatusOK || !strings.HasPrefix(text, "<!doctype") {
		t.Errorf("a page: %d %s", status, text)
	}
}

// A page that needs the whole answer learns that it is truncated when it makes the request, not only while the page is
// written.
func TestAPageLearnsThatAnAnswerBrokeOff(t *testing.T) {
	s := &Server{guard: newGuard(nil, func(string, map[string]any) {})}
	s.mux = s.handler([]endpoint{{pattern: "GET /api/v1/events/log", allow: readers, answer: func(*http.Request) (any, error) {
		return lines(func(yield func([]byte) bool) { yield([]byte("{}\n")) }), nil
	}}})
	r := httptest.NewRequest(http.MethodGet, "/", nil)
	r = r.WithContext(context.WithValue(r.Context(), callerKey{}, auth.User{Name: "jane", Role: auth.Auditor}))
	for _, wanted := range []error{nil, console.Errorf(console.CodeUnavailable, "the disk is away")} {
		err := s.Ask(r, http.MethodGet, "/api/v1/events/log", nil, writer(func(b []byte) (int, error) { return len(b), wanted }))
		if !errors.Is(err, wanted) {
			t.Errorf("%v, wanted %v", err, wanted)
		}
	}
}

type writer func([]byte) (int, error)

func (w writer) Write(b []byte) (int, error) { return w(b) }
