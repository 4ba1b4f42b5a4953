package sitesync

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/url"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"github.com/pollux-ha/pollux/cluster/pki"
	"github.com/pollux-ha/pollux/cluster/site"
	"github.com/pollux-ha/pollux/internal/throttle"
	"github.com/pollux-ha/pollux/storage/cbt"
)

const (
	// MaxChunkBytes is the maximum payload of one request.
	MaxChunkBytes = 1 << 20
	// chunksPerSecond is the number of requests per second under a rate limit, so that other traffic gets its share of
	// the link.
	chunksPerSecond = 8
	// requestGap keeps sequential requests below the rate limit per address of a receiver with version 0.5.0.
	requestGap = 25 * time.Millisecond
	// maxInFlight limits parallel requests. Each has a connection, because Linux's default buffers keep a single one from
	// filling a long link.
	maxInFlight = 14
	// Parallel requests grow while they take less than fastRequest, and shrink above slowRequest. The receiver allows 30 s.
	fastRequest, slowRequest = time.Second, 4 * time.Second

	requestTimeout = 2 * time.Minute
	// deadLink is how long the receiver's TCP may be silent.
	deadLink         = 15 * time.Second
	maxResponseBytes = 4 << 20
	// After a failure a guest waits for minBackoff, then twice as long each time, up to maxBackoff.
	minBackoff, maxBackoff = time.Second, time.Minute
)

// refusedError is an Answer that refuses a request.
type refusedError struct {
	Answer
	status int // of HTTP; not OK if the request did not reach this package
}

func (e refusedError) Error() string { return "the other site refuses: " + e.Refused }

// client is this host's connection to a site. Each guest's transfers have a goroutine, and they take turns request by
// request.
type client struct {
	*Sites
	to       *site.Site
	http     *http.Client
	active   sync.Map    // names of the guests whose retained copy has a goroutine
	updating sync.Map    // likewise for their standbys
	changed  atomic.Bool // a transfer has ended since the last heartbeat

	sem         chan struct{} // held during a sequential request, and guards nextRequest
	nextRequest time.Time
	slots       chan struct{} // one is held during each parallel request
	chunkBytes  atomic.Int64  // of a parallel request
	senders     atomic.Int64  // hosts that share the rate limit

	paceMu   sync.Mutex
	nextByte time.Time // when the rate limit allows the next request
}

type backoff struct {
	until time.Time
	pause time.Duration
}

// longer returns the backoff after one more failure.
func (w backoff) longer(limit time.Duration) backoff {
	pause := min(max(2*w.pause, minBackoff), limit)
	return backoff{time.Now().Add(pause), pause}
}

func newClient(s *Sites, t *site.Site) *client {
	c, _ := parseCredential(t.Secret) // with an invalid token, no server passes verification
	dialer := net.Dialer{Timeout: deadLink, KeepAlive: deadLink / 3, Control: func(_, _ string, c syscall.RawConn) error {
		return c.Control(func(fd uintptr) {
			_ = unix.SetsockoptInt(int(fd), unix.IPPROTO_TCP, unix.TCP_USER_TIMEOUT, int(deadLink.Milliseconds())) // requestTimeout remains
		})
	}}
	l := &client{Sites: s, to: t, sem: make(chan struct{}, 1), slots: make(chan struct{}, maxInFlight), http: &http.Client{
		Transport: &http.Transport{
			DialContext: dialer.DialContext, TLSClientConfig: pki.APIClientConfig(c.cluster, c.host), TLSHandshakeTimeout: callTimeout,
			IdleConnTimeout: callTimeout, MaxIdleConnsPerHost: maxInFlight + 1,
		},
		CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse },
		Timeout:       requestTimeout,
	}}
	l.chunkBytes.Store(2 * cbt.BlockBytes)
	return l
}

func acquire(ctx context.Context, sem chan struct{}) error {
	select {
	case sem <- struct{}{}:
		return nil
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}

// ask sends a sequential request.
func (l *client) ask(ctx context.Context, path string, body []byte) (Answer, error) {
	if err := acquire(ctx, l.sem); err != nil {
		return Answer{}, err
	}
	defer func() { <-l.sem }()
	throttle.Sleep(ctx, time.Until(l.nextRequest))
	l.nextRequest = time.Now().Add(requestGap)
	l.pace(ctx, len(body))
	return l.post(ctx, path, body)
}

// call sends a request in a slot, and repeats it while the receiver is busy.
func (l *client) call(ctx context.Context, path string, request any) (a Answer, err error) {
	body, err := json.Marshal(request)
	for a.Busy = true; a.Busy && err == nil; {
		if err = acquire(ctx, l.slots); err == nil {
			a, err = l.post(ctx, path, body)
			<-l.slots
		}
		if a.Busy {
			throttle.Sleep(ctx, pollInterval)
		}
	}
	return a, err
}

// postData sends a parallel request, for which the caller has paced itself and holds a slot, and adapts the size of the next ones.
func (l *client) postData(ctx context.Context, path string, body []byte) (Answer, error) {
	began, size := time.Now(), l.chunkBytes.Load()
	a, err := l.post(ctx, path, body)
	if took := time.Since(began); took > slowRequest {
		l.chunkBytes.CompareAndSwap(size, max(size/2, cbt.BlockBytes))
	} else if err == nil && took*time.Duration(size) < fastRequest*time.Duration(len(body)) { // even if the next one does not compress
		l.chunkBytes.CompareAndSwap(size, min(2*size, MaxChunkBytes))
	}
	return a, err
}

// chunk returns how much data a parallel request should carry.
func (l *client) chunk() int {
	return int(min(l.chunkBytes.Load(), cmp.Or(l.rate()/chunksPerSecond, MaxChunkBytes)))
}

// pace waits until the rate limit allows a request.
func (l *client) pace(ctx context.Context, bytes int) {
	rate := l.rate()
	if rate == 0 {
		return
	}
	l.paceMu.Lock()
	wait := max(0, time.Until(l.nextByte))
	l.nextByte = time.Now().Add(wait + time.Duration(bytes)*time.Second/time.Duration(rate))
	l.paceMu.Unlock()
	throttle.Sleep(ctx, wait)
}

// rate returns this host's share of the site's rate limit, or 0 if there is none.
func (l *client) rate() int64 { return l.to.To.RateBytes / max(1, l.senders.Load()) }

// countSenders updates the number of hosts that share the rate limit.
func (l *client) countSenders() {
	if l.to.To.RateBytes == 0 {
		return
	}
	hosts, report := map[string]bool{l.deps.Config.Name: true}, l.report(l.to)
	for _, guest := range l.guests(l.to) {
		if b := l.record(l.to, guest).Sending; b != nil {
			hosts[cmp.Or(l.sender(guest, b), l.deps.Config.Name)] = true
		}
		if a, exists := l.deps.Node.Guest(guest); exists && (l.to.To.RPO(guest) > 0 && a.Runs() || report.Standby[guest].Bytes > 0) {
			hosts[cmp.Or(l.standbySender(&a), l.deps.Config.Name)] = true
		}
	}
	l.senders.Store(int64(len(hosts)))
}

// post sends one request.
func (l *client) post(ctx context.Context, path string, body []byte) (a Answer, err error) {
	r, err := http.NewRequestWithContext(ctx, http.MethodPost, "https://"+l.to.To.Address+"/api/v1/deposit/"+path, bytes.NewReader(body))
	if err != nil {
		return a, err
	}
	r.Header.Set("Authorization", "Bearer "+l.to.Secret)
	answer, err := l.http.Do(r)
	if u := (*url.Error)(nil); errors.As(err, &u) {
		err = u.Err
	}
	if err != nil {
		return a, fmt.Errorf("%s can't reach the other site at %s: %w", l.deps.Config.Name, l.to.To.Address, err)
	}
	defer answer.Body.Close()
	var decoded struct {
		Answer
		Message string `json:"message"` // set in an API error
	}
	text, err := io.ReadAll(io.LimitReader(answer.Body, maxResponseBytes))
	switch err = cmp.Or(err, json.Unmarshal(text, &decoded)); {
	case answer.StatusCode != http.StatusOK:
		return a, refusedError{Answer{Refused: cmp.Or(decoded.Message, answer.Status)}, answer.StatusCode}
	case err != nil:
		return a, fmt.Errorf("read the response of the other site: %w", err)
	case decoded.Refused != "":
		return a, refusedError{decoded.Answer, http.StatusOK}
	}
	return decoded.Answer, nil
}
