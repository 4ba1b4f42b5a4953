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
	// What one address may ask in all, with a good token or without, and how often it may show a bad one before
	// it is not even looked at. A good token is good all the same: nobody is kept out by his neighbour's failures.
	addressPerSecond, addressBurst = 50, 200
	failurePerSecond, failureBurst = 0.5, 10
	// What one user may ask, and have under way at once: orders may be waited for.
	userPerSecond, userBurst = 20, 100
	userBusyMax              = 16
	addressesMax             = 4096
	usersMax                 = 512
)

// guard tells who sends a request, and whether it is to be answered.
type guard struct {
	who          func(token string) (auth.User, error) // ErrToken: nobody's
	session      func(shown string) (*sessions.Session, auth.User, error)
	requiresCode func(auth.User) bool
	now          func() time.Time
	refusals     refusals
	// fewer is closed as soon as somebody may do less than before.
	fewer    func() <-chan struct{}
	watchers watchers

	addresses, failures, users *throttle.Limiter

	mu   sync.Mutex
	busy map[string]int // requests under way, by user
}

func newGuard(who func(string) (auth.User, error), record func(string, map[string]any)) *guard {
	return &guard{
		who: who, now: time.Now, refusals: newRefusals(record), busy: map[string]int{}, fewer: func() <-chan struct{} { return nil },
		requiresCode: func(auth.User) bool { return false },
		addresses:    throttle.New(addressPerSecond, addressBurst, addressesMax),
		failures:     throttle.New(failurePerSecond, failureBurst, addressesMax),
		users:        throttle.New(userPerSecond, userBurst, usersMax),
	}
}

type callerKey = auth.CallerKey

func fromOutside(r *http.Request) bool {
	_, yes := console.Origin(r.Context()).(console.Visitor)
	return yes
}

// let says whether a request is to be answered. Where it is, the request that is returned knows its caller, and
// done has to be called in the end.
func (g *guard) let(r *http.Request, e endpoint) (_ *http.Request, done func(), err error) {
	nothing := func() {}
	if u, asks := r.Context().Value(insideKey{}).(auth.User); asks {
		return r, nothing, g.permit(r, e, u, "a page")
	}
	var v console.Visitor
	switch c := console.Origin(r.Context()).(type) {
	case *net.UnixConn:
		return r, nothing, nil
	case console.Visitor:
		v = c
	default:
		return nil, nil, console.Errorf(console.CodeUnauthorized, "the connection is not authenticated")
	}
	from := throttle.Address(v.RemoteAddr())
	counted := from
	if e.open && e.pattern != livez {
		counted += " to log in" // whoever wants to can, however much others ask behind the same proxy or NAT
	}
	wait := g.addresses.Take(counted, g.now())
	if e.open && wait == 0 {
		return r, nothing, nil
	}
	if e.open {
		return nil, nil, tooMany(wait, "requests from %s", from)
	}
	fewer := g.fewer()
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
	r, leave := g.watchers.add(r.WithContext(who.in(r.Context())), who)
	select {
	case <-fewer: // somebody was removed since the look at who this is
		if g.role(who.text) != u.Role {
			leave()
			return nil, nil, console.Errorf(console.CodeUnauthorized, "%v", sessions.ErrEnded)
		}
	default:
	}
	if followsPage(r, e) {
		return r, leave, nil
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.busy[u.Name] >= userBusyMax {
		leave()
		return nil, nil, tooMany(time.Second, "requests of user %s in progress", u.Name)
	}
	g.busy[u.Name]++
	return r, func() {
		leave()
		g.mu.Lock()
		defer g.mu.Unlock()
		if g.busy[u.Name]--; g.busy[u.Name] == 0 {
			delete(g.busy, u.Name)
		}
	}, nil
}

// proxied reports that a proxy has passed the request on. One connection of it has requests of many users.
func proxied(r *http.Request) bool {
	return slices.ContainsFunc([]string{"X-Forwarded-For", "Forwarded", "Via"}, func(name string) bool { return r.Header.Get(name) != "" })
}

// followsPage reports that a request lasts as long as somebody has a page open. It does not count as under way: else a user with many open pages
// could give no more orders. userConnsMax bounds them.
func followsPage(r *http.Request, e endpoint) bool {
	return e.pattern == "/" && r.Method == http.MethodGet && (r.URL.Path == "/live" || strings.HasPrefix(r.URL.Path, "/live/"))
}

// permit says why a user may not ask something.
func (g *guard) permit(r *http.Request, e endpoint, u auth.User, from string) error {
	if e.open || slices.Contains(e.allow, u.Role) {
		return nil
	}
	attemptOf(r).turnedAway(r, u.Name)
	g.refusals.user(refused(userPrefix+u.Name, r, from, fmt.Sprintf("not for the role %s", u.Role)), g.now())
	return console.Errorf(console.CodeForbidden, "permission denied: the role of %s is %s; %s", u.Name, u.Role, whose(e.allow))
}

func whose(allow []auth.Role) string {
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

// headers are what HTTP wants to go with some errors.
func headers(w http.ResponseWriter, e *console.Error) {
	switch e.Code {
	case console.CodeUnauthorized:
		w.Header().Set("WWW-Authenticate", `Bearer realm="pollux"`)
	case console.CodeTooMany:
		w.Header().Set("Retry-After", strconv.Itoa(int((e.RetryAfter+time.Second-1)/time.Second)))
	}
}

// need says that one thing of what an endpoint does is for a role.
func need(r *http.Request, role auth.Role, what string) error {
	if u, ok := r.Context().Value(callerKey{}).(auth.User); ok && u.Role != role {
		return console.Errorf(console.CodeForbidden, "permission denied: the role of %s is %s; %s requires: %s", u.Name, u.Role, what, role)
	}
	return nil
}

// sign puts a user's name into his request, whatever he says there. Who comes through the Unix socket says
// himself who he is, but he is no user.
func sign(r *http.Request, request any) error {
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
