package api

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"io"
	"net"
	"net/http"
	"slices"
	"strings"

	"github.com/pollux-ha/pollux/cluster/auth"
	"github.com/pollux-ha/pollux/cluster/auth/users"
	"github.com/pollux-ha/pollux/console"
)

// Mount makes h serve everything except /api/, /livez, /readyz, /metrics and /login. h gets only authenticated
// requests, for which CallerOf returns the user; only /assets/ is public. A browser without a session is redirected to
// /login.
func (s *Server) Mount(h http.Handler) { s.pages.Store(&h) }

// page is a response that writes itself.
type page func(http.ResponseWriter, *http.Request)

// isAPIPath reports whether a path belongs to the API. Unknown paths there get a JSON error, never a page.
func isAPIPath(path string) bool {
	return path == "/api" || strings.HasPrefix(path, "/api/") || slices.Contains([]string{"/livez", "/readyz", "/metrics"}, path)
}

// serveMounted returns the handler given to Mount, or an error if there is none for the path.
func (s *Server) serveMounted(r *http.Request) (any, error) {
	h := s.pages.Load()
	if h == nil || isAPIPath(r.URL.Path) {
		return s.notFound(r)
	}
	if s.skipsCode(r) {
		return nil, users.ErrCodeRequired
	}
	return page((*h).ServeHTTP), nil
}

type inProcessKey struct{}

// pageViewKey is true in the API requests that a page makes while it serves a GET.
type pageViewKey struct{}

// Ask calls the API in-process as the caller of r, with the same permissions as from outside. path begins with /api/v1.
// body and into may be nil; if into is an io.Writer, it gets the raw response. Errors are *console.Error.
func (s *Server) Ask(r *http.Request, method, path string, body, into any) error {
	var b []byte
	if body != nil {
		var err error
		if b, err = json.Marshal(body); err != nil {
			return console.Errorf(console.CodeInvalid, "encode the request: %v", err)
		}
	}
	ctx := context.WithValue(r.Context(), pageViewKey{}, r.Method == http.MethodGet || r.Context().Value(pageViewKey{}) == true)
	if _, local := console.Origin(ctx).(*net.UnixConn); !local {
		u, is := ctx.Value(callerKey{}).(auth.User)
		if !is {
			return console.Errorf(console.CodeUnauthorized, "log in first")
		}
		ctx = context.WithValue(ctx, inProcessKey{}, u)
	}
	q, err := http.NewRequestWithContext(ctx, method, path, bytes.NewReader(b))
	if err != nil {
		return console.Errorf(console.CodeInvalid, "%v", err)
	}
	q.Header[forwardedFor] = r.Header.Values(forwardedFor)
	a := &responseRecorder{header: http.Header{}, status: http.StatusOK}
	out, raw := into.(io.Writer)
	if raw {
		a.to = out
	}
	s.mux.ServeHTTP(a, q)
	switch {
	case a.status != http.StatusOK:
		e := &console.Error{}
		if json.Unmarshal(a.body.Bytes(), e) != nil || e.Code == "" {
			return console.Errorf(console.CodeFailed, "%s %s returned status %d", method, path, a.status)
		}
		return e
	case a.writeErr != nil:
		return explain(a.writeErr)
	case into == nil || raw:
		return nil
	}
	if err := json.Unmarshal(a.body.Bytes(), into); err != nil {
		return console.Errorf(console.CodeFailed, "the response to %s %s can't be read: %v", method, path, err)
	}
	return nil
}

// responseRecorder captures the response to an in-process request.
type responseRecorder struct {
	header   http.Header
	status   int
	body     bytes.Buffer
	to       io.Writer // gets a successful response; if nil, body does
	writeErr error     // the first error from to
}

func (a *responseRecorder) Header() http.Header    { return a.header }
func (a *responseRecorder) WriteHeader(status int) { a.status = status }
func (a *responseRecorder) Write(b []byte) (int, error) {
	if a.to == nil || a.status != http.StatusOK {
		return a.body.Write(b)
	}
	n, err := a.to.Write(b)
	a.writeErr = cmp.Or(a.writeErr, err)
	return n, err
}
