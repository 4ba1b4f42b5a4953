package api

import (
	"fmt"
	"net"
	"net/http"
	"reflect"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/pollux-ha/pollux/cluster/auth"
	"github.com/pollux-ha/pollux/cluster/auth/sessions"
	"github.com/pollux-ha/pollux/console"
	"github.com/pollux-ha/pollux/internal/throttle"
)

const userPrefix = auth.UserPrefix

const (
	// Rate limits per address: for all requests, and for invalid tokens. A valid token is accepted regardless, so
	// failures by others at the same address lock no user out.
	addressPerSecond, addressBurst = 50, 200
	failurePerSecond, failureBurst = 0.5, 10
	// Limits per user: the request rate, and concurrent requests, since operations may wait for their outcome.
	userPerSecond, userBurst = 20, 100
	maxInFlightPerUser       = 16
	maxTrackedAddresses      = 4096
	maxTrackedUsers          = 512
)

// guard authenticates, authorizes and rate-limits requests.
type guard struct {
	who          func(token string) (auth.User, error) // returns ErrToken for an unknown token
	session      func(shown string) (*sessions.Session, auth.User, error)
	requiresCode func(auth.User) bool
	lacksCodes   func(auth.User) bool
	isSite       func(token string) bool
	now          func() time.Time
	refusals     refusals
	// permissionsReduced returns a channel that is closed when any user loses a permission.
	permissionsReduced func() <-chan struct{}
	watchers           watchers

	addresses, failures, users *throttle.Limiter

	mu       sync.Mutex
	inFlight map[string]int // requests in progress, by user
}

func newGuard(who func(string) (auth.User, error), record func(string, map[string]any)) *guard {
	return &guard{
		who: who, now: time.Now, refusals: newRefusals(record), inFlight: map[string]int{}, permissionsReduced: func() <-chan struct{} { return nil },
		requiresCode: func(auth.User) bool { return false },
		lacksCodes:   func(auth.User) bool { return false },
		isSite:       func(string) bool { return false },
		addresses:    throttle.New(addressPerSecond, addressBurst, maxTrackedAddresses),
		failures:     throttle.New(failurePerSecond, failureBurst, maxTrackedAddresses),
		users:        throttle.New(userPerSecond, userBurst, maxTrackedUsers),
	}
}

type callerKey = auth.CallerKey

func isRemote(r *http.Request) bool {
	_, yes := console.Origin(r.Context()).(console.Visitor)
	return yes
}

// admit returns an error if a request must be rejected. Otherwise the returned request carries its caller, and done
// must be called when it ends.
func (g *guard) admit(r *http.Request, e endpoint) (_ *http.Request, done func(), err error) {
	noop := func() {}
	if u, asks := r.Context().Value(inProcessKey{}).(auth.User); asks {
		return r, noop, g.permit(r, e, u, "a page")
	}
	var v console.Visitor
	switch c := console.Origin(r.Context()).(type) {
	case *net.UnixConn:
		return r, noop, nil
	case console.Visitor:
		v = c
	default:
		return nil, nil, console.Errorf(console.CodeUnauthorized, "the connection is not authenticated")
	}
	if token, shown := bearer(r); shown && strings.Contains(e.pattern, depositPath) && g.isSite(token) {
		return r, noop, nil // its connections are limited, and fill a link with far more requests
	}
	from := throttle.Address(v.RemoteAddr())
	counted := from
	if e.open && e.pattern != livez {
		counted += " to log in" // a separate limit, so that other traffic behind a proxy or NAT can't block logins
	}
	wait := g.addresses.Take(counted, g.now())
	if e.open && wait == 0 {
		return r, noop, nil
	}
	if e.open {
		return nil, nil, tooMany(wait, "requests from %s", from)
	}
	fewer := g.permissionsReduced()
	who, err := g.identify(r, from)
	switch {
	case err != nil && wait > 0:
		return nil, nil, tooMany(wait, "requests from %s", from)
	case err != nil:
		return nil, nil, err
	}
	u := who.user
	if !v.Admit(u.Name, who.cookie || proxied(r)) {
		return nil, nil, tooMany(time.Second, "connections of user %s", u.Name)
	}
	if wait := g.users.Take(u.Name, g.now()); wait > 0 {
		return nil, nil, tooMany(wait, "requests of user %s", u.Name)
	}
	if err := g.permit(r, e, u, from); err != nil {
		return nil, nil, err
	}
	r, leave := g.watchers.add(r.WithContext(who.attach(r.Context())), who)
	select {
	case <-fewer: // permissions were reduced since identify
		if g.role(who.text) != u.Role {
			leave()
			return nil, nil, console.Errorf(console.CodeUnauthorized, "%v", sessions.ErrEnded)
		}
	default:
	}
	if isLiveStream(r, e) {
		return r, leave, nil
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.inFlight[u.Name] >= maxInFlightPerUser {
		leave()
		return nil, nil, tooMany(time.Second, "requests of user %s in progress", u.Name)
	}
	g.inFlight[u.Name]++
	return r, func() {
		leave()
		g.mu.Lock()
		defer g.mu.Unlock()
		if g.inFlight[u.Name]--; g.inFlight[u.Name] == 0 {
			delete(g.inFlight, u.Name)
		}
	}, nil
}

// proxied reports whether the request came through a proxy, whose connections carry requests of many users.
func proxied(r *http.Request) bool {
	return slices.ContainsFunc([]string{"X-Forwarded-For", "Forwarded", "Via"}, func(name string) bool { return r.Header.Get(name) != "" })
}

// isLiveStream reports whether a request lasts as long as a page is open. It does not count as in flight, or a user
// with many open pages could not run operations. The limit on a user's connections bounds these.
func isLiveStream(r *http.Request, e endpoint) bool {
	return e.pattern == "/" && r.Method == http.MethodGet && (r.URL.Path == "/live" || strings.HasPrefix(r.URL.Path, "/live/"))
}

// permit returns an error if the user's role does not allow the endpoint.
func (g *guard) permit(r *http.Request, e endpoint, u auth.User, from string) error {
	if e.open || slices.Contains(e.allow, u.Role) {
		return nil
	}
	attemptOf(r).forbidden(r, u.Name)
	g.refusals.user(refused(userPrefix+u.Name, r, from, fmt.Sprintf("not for the role %s", u.Role)), g.now())
	return console.Errorf(console.CodeForbidden, "permission denied: the role of %s is %s; %s", u.Name, u.Role, requiredRoles(e.allow))
}

func requiredRoles(allow []auth.Role) string {
	if len(allow) == 0 {
		return "this is only available on a member's Unix socket"
	}
	names := make([]string, len(allow))
	for i, r := range allow {
		names[i] = string(r)
	}
	return "this requires: " + strings.Join(names, ", ")
}

func tooMany(wait time.Duration, format string, a ...any) *console.Error {
	e := console.Errorf(console.CodeTooMany, "too many %s; retry in %v", fmt.Sprintf(format, a...), wait.Round(time.Millisecond))
	e.RetryAfter = wait
	return e
}

// setErrorHeaders sets the headers that HTTP requires with some errors.
func setErrorHeaders(w http.ResponseWriter, e *console.Error) {
	switch e.Code {
	case console.CodeUnauthorized:
		w.Header().Set("WWW-Authenticate", `Bearer realm="pollux"`)
	case console.CodeTooMany:
		w.Header().Set("Retry-After", strconv.Itoa(int((e.RetryAfter+time.Second-1)/time.Second)))
	}
}

// requireRole returns an error unless the caller has the role that one feature of an endpoint needs.
func requireRole(r *http.Request, role auth.Role, what string) error {
	if u, ok := r.Context().Value(callerKey{}).(auth.User); ok && u.Role != role {
		return console.Errorf(console.CodeForbidden, "permission denied: the role of %s is %s; %s requires: %s", u.Name, u.Role, what, role)
	}
	return nil
}

// setOperator overwrites the request's Operator with the authenticated user. A caller on the Unix socket names itself,
// but can't claim to be a user or a member.
func setOperator(r *http.Request, request any) error {
	u, isUser := r.Context().Value(callerKey{}).(auth.User)
	f := reflect.ValueOf(request).Elem()
	if f.Kind() == reflect.Struct {
		f = f.FieldByName("Operator")
	}
	if f.Kind() != reflect.String {
		if isUser {
			return console.Errorf(console.CodeFailed, "%T does not identify the caller", request)
		}
		return nil
	}
	if isUser {
		f.SetString(userPrefix + u.Name)
	} else if strings.HasPrefix(f.String(), userPrefix) || strings.HasPrefix(f.String(), auth.MemberPrefix) {
		return console.Errorf(console.CodeInvalid, "operator %q: names that begin with %q or %q are reserved for API users and members", f.String(), userPrefix, auth.MemberPrefix)
	}
	return nil
}
