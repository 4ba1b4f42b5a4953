package api

import (
	"context"
	"crypto/tls"
	"net/http"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/pollux-ha/pollux/cluster/auth"
)

// Guessing is slowed down, and recorded within bounds; who has a good token does not suffer for his neighbour.
func TestWrongTokens(t *testing.T) {
	b := openBooth(t)
	good := b.user("jane", auth.Viewer)
	wrong, _ := auth.NewToken(b.id.CAFingerprint(), "jane", auth.Viewer, 0)
	c := b.client()
	for i := range failureBurst {
		if status, _ := b.ask(c, wrong.String(), "GET", "/api/v1/status", ""); status != http.StatusUnauthorized {
			t.Fatalf("wrong token %d: %d", i, status)
		}
	}
	resp, text := b.response(c, wrong.String(), "GET", "/api/v1/status", "")
	after, err := strconv.Atoi(resp.Header.Get("Retry-After"))
	if resp.StatusCode != http.StatusTooManyRequests || err != nil || after < 1 || !strings.Contains(text, "too_many_requests") {
		t.Errorf("one more: %d %v %s", resp.StatusCode, resp.Header, text)
	}
	if status, text := b.ask(b.client(), good, "GET", "/api/v1/status", ""); status != http.StatusOK {
		t.Errorf("a good token from the same address: %d %s", status, text)
	}
	b.later(time.Duration(after) * time.Second)
	if status, _ := b.ask(c, wrong.String(), "GET", "/api/v1/status", ""); status != http.StatusUnauthorized {
		t.Errorf("after the reported time: %d", status)
	}
	// However often a client tries, the event log stays readable, and nothing is omitted silently.
	for range 3 * recordBurst {
		b.later(2 * time.Second)
		b.ask(c, wrong.String(), "GET", "/api/v1/status", "")
	}
	if err := b.close(); err != nil { // what was only counted is written at the end
		t.Error(err)
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	mentioned, counted := len(b.recorded), 0
	for _, r := range b.recorded {
		counted += r["not_mentioned_before"].(int)
		if r["actor"] != "stranger" || r["from"] != "127.0.0.1" || r["reason"] == "" || r["what"] != "GET /api/v1/status" {
			t.Errorf("recorded: %v", r)
		}
	}
	if want := failureBurst + 1 + 1 + 3*recordBurst; mentioned+counted != want || mentioned > recordBurst+20 {
		t.Errorf("%d recorded and %d counted of %d", mentioned, counted, want)
	}
}

// An unauthenticated client that keeps trying, even from many addresses, does not crowd out the records of users'
// rejected requests.
func TestRefusalsOfUsersAreRecorded(t *testing.T) {
	b := openBooth(t)
	jane := b.user("jane", auth.Viewer)
	c := b.client()
	for range 2 * (anonymousBurst + recordBurst) {
		b.later(100 * time.Millisecond)
		b.ask(c, "nobody's", "DELETE", "/api/v1/guests/ehr", "")
	}
	r, err := http.NewRequestWithContext(t.Context(), http.MethodDelete, "/api/v1/guests/ehr", nil)
	if err != nil {
		t.Fatal(err)
	}
	for i := range 2 * anonymousBurst {
		from := "10.0.0." + strconv.Itoa(i)
		b.server.guard.refusals.anonymous(from, refused("stranger", r, from, "a wrong token"), b.server.guard.now())
	}
	if status, _ := b.ask(b.client(), jane, "DELETE", "/api/v1/guests/ehr", ""); status != http.StatusForbidden {
		t.Fatal(status)
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	if last := b.recorded[len(b.recorded)-1]; last["actor"] != "user:jane" || last["what"] != "DELETE /api/v1/guests/ehr" || last["not_mentioned_before"] != 0 {
		t.Errorf("recorded last: %v", last)
	}
	if most := anonymousBurst + recordBurst + 40; len(b.recorded) > most {
		t.Errorf("%d are recorded", len(b.recorded))
	}
}

func TestRates(t *testing.T) {
	b := openBooth(t)
	token := b.user("jane", auth.Operator)
	c := b.client()
	count := func(token, path string) (n int) {
		for {
			status, text := b.ask(c, token, "GET", path, "")
			if status == http.StatusTooManyRequests {
				return n
			}
			if n++; status != http.StatusOK || n > 10*addressBurst {
				t.Fatalf("after %d: %d %s", n, status, text)
			}
		}
	}
	if n := count(token, "/api/v1/status"); n != userBurst {
		t.Errorf("a user asks %d times at once", n)
	}
	// The address has sent one request more than was answered. No token is needed to use up its limit.
	if n := count("", "/livez"); n != addressBurst-userBurst-1 {
		t.Errorf("an address asks %d times more", n)
	}
	b.later(time.Hour)
	if n := count("", "/livez"); n != addressBurst {
		t.Errorf("an address asks %d times at once", n)
	}
	// Requests at the Unix socket are not counted.
	for range addressBurst + 1 {
		if status, text := b.askLocally("GET", "/api/v1/status", ""); status != http.StatusOK {
			t.Fatal(status, text)
		}
	}
}

// One user has a limited number of requests in flight; one that ends frees a slot.
func TestRequestsUnderWay(t *testing.T) {
	b := openBooth(t)
	token := b.user("jane", auth.Operator)
	b.hold = make(chan chan struct{})
	statuses := make(chan int)
	for range maxInFlightPerUser {
		c := b.client()
		go func() {
			status, _ := b.ask(c, token, "POST", "/api/v1/guests/x/protect", "")
			statuses <- status
		}()
	}
	var held []chan struct{}
	for range maxInFlightPerUser {
		held = append(held, <-b.hold)
	}
	c := b.client()
	if status, text := b.ask(c, token, "POST", "/api/v1/guests/x/protect", ""); status != http.StatusTooManyRequests || !strings.Contains(text, "in progress") {
		t.Errorf("one more: %d %s", status, text)
	}
	// Another user is not concerned.
	go func() {
		status, _ := b.ask(b.client(), b.user("joe", auth.Operator), "POST", "/api/v1/guests/x/protect", "")
		statuses <- status
	}()
	held = append(held, <-b.hold)
	for _, h := range held {
		close(h)
	}
	for range held {
		if status := <-statuses; status != http.StatusOK {
			t.Errorf("%d", status)
		}
	}
	b.server.guard.mu.Lock()
	defer b.server.guard.mu.Unlock()
	if len(b.server.guard.inFlight) != 0 {
		t.Errorf("still under way: %v", b.server.guard.inFlight)
	}
}

// connectionsOfOne and connectionsUnauthenticated are the limits of package console: connections of one user, and those
// on which no token has been shown.
const connectionsOfOne, connectionsUnauthenticated = 32, 128

func TestConnectionsOfAUser(t *testing.T) {
	b := openBooth(t)
	token := b.user("jane", auth.Viewer)
	for i := range connectionsOfOne {
		b.later(time.Second)
		if status, text := b.ask(b.client(), token, "GET", "/api/v1/status", ""); status != http.StatusOK {
			t.Fatalf("connection %d: %d %s", i, status, text)
		}
	}
	if status, _ := b.ask(b.client(), token, "GET", "/api/v1/status", ""); status != http.StatusTooManyRequests {
		t.Errorf("one more: %d", status)
	}
}

// Unauthenticated clients that hold connections keep no user out, whether they are silent or send requests without a
// token.
func TestUnauthenticatedClientsKeepNoUserOut(t *testing.T) {
	b := openBooth(t)
	token := b.user("jane", auth.Viewer)
	mine := b.client()
	if status, _ := b.ask(mine, token, "GET", "/api/v1/status", ""); status != http.StatusOK {
		t.Fatal(status)
	}
	for range 2 * connectionsUnauthenticated {
		c, err := tls.Dial("tcp", b.address(), b.tls())
		if err != nil {
			t.Fatal(err)
		}
		defer c.Close()
	}
	for i, c := range []*http.Client{mine, b.client()} {
		if status, text := b.ask(c, token, "GET", "/api/v1/status", ""); status != http.StatusOK {
			t.Errorf("connection %d of a user: %d %s", i, status, text)
		}
	}
}

func TestBounds(t *testing.T) {
	b := openBooth(t)
	token := b.user("jane", auth.Administrator)
	c := b.client()
	if status, text := b.ask(c, token, "POST", "/api/v1/users", `{"operator":"`+strings.Repeat("x", maxRequestBytes)+`"}`); status != http.StatusBadRequest || !strings.Contains(text, "too large") {
		t.Errorf("a long body: %d %s", status, text)
	}
	r, err := http.NewRequestWithContext(t.Context(), http.MethodGet, "https://"+b.address()+"/livez", nil)
	if err != nil {
		t.Fatal(err)
	}
	r.Header.Set("X", strings.Repeat("x", 32<<10))
	if resp, err := b.client().Do(r); err == nil {
		resp.Body.Close()
		if resp.StatusCode != http.StatusRequestHeaderFieldsTooLarge {
			t.Errorf("a long header: %s", resp.Status)
		}
	}
}

func TestSeconds(t *testing.T) {
	const most = 31 * 24 * time.Hour
	for in, want := range map[float64]time.Duration{0.5: time.Second / 2, -1: -time.Second, 1e300: most, -1e300: -most, 0: 0} {
		if got := seconds(in); got != want {
			t.Errorf("%v is %v", in, got)
		}
	}
}

// A caller at the Unix socket states its own name, but can't pose as a user.
func TestALocalCallerCannotImpersonateAUser(t *testing.T) {
	b := openBooth(t)
	if status, text := b.askLocally("POST", "/api/v1/users", `{"operator":"user:jane"}`); status != http.StatusBadRequest || !strings.Contains(text, "reserved for API users") {
		t.Error(status, text)
	}
	if status, text := b.askLocally("POST", "/api/v1/users", `{"operator":"root"}`); status != http.StatusOK {
		t.Error(status, text)
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	if len(b.requests) != 1 || b.requests[0] != "root POST /api/v1/users" {
		t.Errorf("%v", b.requests)
	}
}

// Pages that stay open do not count as requests in flight: with many of them a user can still issue operations.
func TestOpenPagesLeaveCapacityForOperations(t *testing.T) {
	b := openBooth(t)
	token := b.user("jane", auth.Operator)
	opened := make(chan struct{})
	b.server.Mount(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		opened <- struct{}{}
		<-r.Context().Done()
	}))
	ctx, leave := context.WithCancel(t.Context())
	var pages sync.WaitGroup
	defer pages.Wait()
	defer leave()
	for i := range maxInFlightPerUser + 1 {
		r, err := http.NewRequestWithContext(ctx, http.MethodGet, "https://"+b.address()+"/live?page=/", nil)
		if err != nil {
			t.Fatal(err)
		}
		r.Header.Set("Authorization", "Bearer "+token)
		answered, c := make(chan string, 1), b.client()
		pages.Go(func() {
			if resp, err := c.Do(r); err == nil {
				answered <- resp.Status
				resp.Body.Close()
			}
		})
		select {
		case <-opened:
		case status := <-answered:
			t.Fatalf("open page %d: %s", i+1, status)
		}
	}
	if status, text := b.ask(b.client(), token, "POST", "/api/v1/guests/x/protect", ""); status != http.StatusOK {
		t.Errorf("an operation beside %d open pages: %d %s", maxInFlightPerUser+1, status, text)
	}
}
