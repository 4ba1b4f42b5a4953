package rpc

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"sync"
	"time"
)

// lingerTime is how long after the caller's deadline a response is still read from its connection.
const lingerTime = 5 * time.Second

// response is the result of a request. Its body has at most MaxResponseBytes+1 bytes.
type response struct {
	status int
	body   []byte
	err    error
}

// exchange sends a request, and reads its response.
func exchange(peer *http.Client, req *http.Request) response {
	resp, err := peer.Do(req)
	if err != nil {
		return response{err: err}
	}
	defer resp.Body.Close()
	body, err := io.ReadAll(io.LimitReader(resp.Body, MaxResponseBytes+1))
	if err != nil {
		return response{err: fmt.Errorf("the response was interrupted: %w", err)}
	}
	return response{status: resp.StatusCode, body: body}
}

// deliver is an exchange whose handler runs at most once, and which moves to another connection if the first one is
// dead.
//
// A connection can be dead without the client knowing: the member has rebooted, or is closing it because its timeout
// for the handshake or the first request has expired. So the body is held back until the server answers "100 Continue".
// No handler runs without the body, which makes any earlier failure safe to retry. A failed dial is not retried.
func deliver(peer *http.Client, req *http.Request, body []byte) (r response) {
	req.Header.Set("Expect", "100-continue")
	for range maxIdleConns + 1 { // every pooled connection, then a new one
		held := &heldBody{data: bytes.NewReader(body)}
		attempt := req.Clone(req.Context())
		attempt.Body, attempt.GetBody = io.NopCloser(held), nil
		if r = exchange(peer, attempt); r.err == nil || !held.withdraw() || errors.Is(r.err, ErrNotSent) {
			return r
		}
		if req.Context().Err() != nil {
			break
		}
	}
	return response{err: fmt.Errorf("%w: %w", ErrNotSent, r.err)}
}

// heldBody is a request body that is either read or withdrawn, never both. net/http may still read a body after its
// request has failed.
type heldBody struct {
	data      io.Reader
	decided   sync.Once
	withdrawn bool
}

func (b *heldBody) Read(p []byte) (int, error) {
	if b.decided.Do(func() {}); b.withdrawn {
		return 0, net.ErrClosed
	}
	return b.data.Read(p)
}

// withdraw reports whether nothing has been read. If so, nothing ever will be.
func (b *heldBody) withdraw() bool {
	b.decided.Do(func() { b.withdrawn = true })
	return b.withdrawn
}

// linger is an exchange that continues for lingerTime without its caller if the deadline expires after the request was
// sent. Canceling it would close the connection, so a member that is too busy to respond in time would also need a
// handshake for every query.
func linger(peer *http.Client, req *http.Request, sent func() bool) response {
	ctx := req.Context()
	if ctx.Err() != nil {
		return response{err: ctx.Err()}
	}
	lasts, end := context.WithCancel(context.WithoutCancel(ctx))
	done := make(chan response, 1)
	go func() {
		defer end()
		done <- exchange(peer, req.WithContext(lasts))
	}()
	select {
	case r := <-done:
		return r
	case <-ctx.Done():
	}
	if sent() && errors.Is(ctx.Err(), context.DeadlineExceeded) {
		time.AfterFunc(lingerTime, end)
	} else {
		end()
		<-done // only then is it certain whether it was sent
	}
	return response{err: ctx.Err()}
}
