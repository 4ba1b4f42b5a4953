package rpc

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptrace"
	"sync"
	"sync/atomic"
	"time"

	"go.uber.org/zap"

	"github.com/pollux-ha/pollux/cluster/operations/origin"
	"github.com/pollux-ha/pollux/cluster/pki"
)

const (
	// MaxBodyBytes bounds a request between daemons.
	MaxBodyBytes = 4 << 20
	// MaxResponseBytes bounds a response. A host's status report grows with its guests, and a member whose response
	// cannot be read counts as unresponsive.
	MaxResponseBytes = 64 << 20
	// maxIdleConns is the size of the connection pool for each member.
	maxIdleConns = 4
)

// RPCError is an error returned by the remote handler.
type RPCError struct {
	Status  int    `json:"-"`
	Code    string `json:"code"`
	Message string `json:"message"`
	// Serial identifies the caller's certificate, if the error concerns it.
	Serial string `json:"serial,omitempty"`
}

// CodeRevoked means that the caller's certificate was revoked.
const CodeRevoked = "revoked"

func (e *RPCError) Error() string { return e.Message }

// ErrNotSent means that the peer has certainly not received the request.
var ErrNotSent = errors.New("not sent")

// Handler serves one call from a member. Its result is encoded as JSON.
type Handler func(ctx context.Context, from pki.Peer, body []byte) (any, error)

type peerKey struct{}

// originHeader carries the origin of the operation for which a call is made. Older members ignore it.
const originHeader = "Pollux-Origin"

// Server serves calls, each a POST /<name> with a JSON body.
type Server struct {
	http *http.Server
	done chan struct{}
}

// Serve starts to serve calls on the port.
func (p *Port) Serve(handlers map[string]Handler) *Server { return p.serve(p.rpc, handlers) }

// ServeTemporarily serves calls until end is called, leaving the port open for a later Serve.
func (p *Port) ServeTemporarily(handlers map[string]Handler) (end func()) {
	s := p.serve(&borrowedQueue{queue: p.rpc, done: make(chan struct{})}, handlers)
	return func() { _ = s.Close() }
}

// writeTimeout limits the time to send a response.
const writeTimeout = time.Minute

func (p *Port) serve(l net.Listener, handlers map[string]Handler) *Server {
	mux := http.NewServeMux()
	for name, h := range handlers {
		mux.HandleFunc("POST /"+name, func(w http.ResponseWriter, r *http.Request) { p.handle(w, r, h) })
	}
	s := &Server{done: make(chan struct{}), http: &http.Server{
		Handler:           mux,
		ReadHeaderTimeout: 5 * time.Second,
		ReadTimeout:       30 * time.Second,
		WriteTimeout:      writeTimeout,
		IdleTimeout:       2 * time.Minute,
		MaxHeaderBytes:    16 << 10,
		ErrorLog:          zap.NewStdLog(p.log),
		ConnContext: func(ctx context.Context, c net.Conn) context.Context {
			if m, ok := c.(*memberConn); ok {
				return context.WithValue(ctx, peerKey{}, m.peer)
			}
			return ctx
		},
	}}
	go func() {
		defer close(s.done)
		_ = s.http.Serve(l)
	}()
	return s
}

// Close ends the server and its connections.
func (s *Server) Close() error {
	err := s.http.Close()
	<-s.done
	return err
}

func (p *Port) handle(w http.ResponseWriter, r *http.Request, h Handler) {
	reply := func(status int, v any) {
		_ = http.NewResponseController(w).SetWriteDeadline(time.Now().Add(writeTimeout)) // the handler may have taken longer
		w.Header().Set("Content-Type", "application/json")
		w.WriteHeader(status)
		_ = json.NewEncoder(w).Encode(v)
	}
	fail := func(err error) {
		e := &RPCError{Status: http.StatusInternalServerError, Code: "failed", Message: err.Error()}
		if given, ok := errors.AsType[*RPCError](err); ok {
			e = given
		}
		reply(e.Status, e)
	}
	peer, ok := r.Context().Value(peerKey{}).(pki.Peer)
	if !ok {
		fail(&RPCError{Status: http.StatusForbidden, Code: "forbidden", Message: "the connection is not a member's"})
		return
	}
	if err := p.authorize(peer); err != nil { // it may have been removed since it connected
		var rpcErr *RPCError
		if !errors.As(err, &rpcErr) {
			rpcErr = &RPCError{Status: http.StatusForbidden, Code: "forbidden", Message: err.Error()}
		}
		fail(rpcErr)
		return
	}
	body, err := io.ReadAll(http.MaxBytesReader(w, r.Body, MaxBodyBytes))
	if err != nil {
		fail(&RPCError{Status: http.StatusBadRequest, Code: "invalid", Message: err.Error()})
		return
	}
	ctx := r.Context()
	if text := r.Header.Get(originHeader); text != "" {
		ctx = origin.With(ctx, origin.Decode(text))
	}
	v, err := h(ctx, peer, body)
	if err != nil {
		fail(err)
		return
	}
	reply(http.StatusOK, v)
}

// Client calls other daemons over pooled connections.
type Client struct {
	id *pki.Identity
	// DialVia, if set, opens the connections.
	DialVia DialFunc
	// Find, if set, returns the current address of a member that may have moved.
	Find FindFunc
	// OnTimeout, if set, is called when a handshake with a member times out.
	OnTimeout TimeoutFunc

	handshakes handshakeLimiter
	mu         sync.Mutex
	peers      map[string]*http.Client // by At
}

// NewClient returns a client that authenticates as id.
func NewClient(id *pki.Identity) *Client { return &Client{id: id, peers: map[string]*http.Client{}} }

// Close closes the pooled connections.
func (c *Client) Close() {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, h := range c.peers {
		h.CloseIdleConnections()
	}
	clear(c.peers)
}

func (c *Client) peer(at string) *http.Client {
	c.mu.Lock()
	defer c.mu.Unlock()
	h, ok := c.peers[at]
	if !ok {
		h = &http.Client{Transport: &http.Transport{
			DialTLSContext: func(ctx context.Context, _, _ string) (net.Conn, error) {
				conn, err := dialer{c.id, c.DialVia.orTCP(), c.Find, c.OnTimeout, pki.ALPNRPC, c.handshakes.acquire}.dial(ctx, at)
				if err != nil {
					return nil, fmt.Errorf("%w: %w", ErrNotSent, err)
				}
				return conn, nil
			},
			MaxIdleConnsPerHost:   maxIdleConns,
			ExpectContinueTimeout: time.Minute,
			IdleConnTimeout:       time.Minute,
			DisableCompression:    true,
		}}
		c.peers[at] = h
	}
	return h
}

// Forget closes the pooled connections to the named member. After its restart they are dead, and the next call on one
// would fail.
func (c *Client) Forget(member string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for at, h := range c.peers {
		if name, _ := Split(at); name == member {
			h.CloseIdleConnections()
		}
	}
}

// Query is like Call for read-only queries. If a pooled connection turns out to be dead, the query is retried on another.
// A late response does not close the connection.
func (c *Client) Query(ctx context.Context, at, name string, in, out any) error {
	return c.call(ctx, at, name, in, out, query)
}

// Command is like Call for operations, which must not run twice. It survives dead connections at the cost of one more
// round trip; see deliver.
func (c *Client) Command(ctx context.Context, at, name string, in, out any) error {
	return c.call(ctx, at, name, in, out, command)
}

// Call sends one request to a member, given in the form of At, and does not retry. An error that wraps ErrNotSent means
// that the request did not reach the member. An *RPCError is the member's response. After any other error the outcome
// is unknown.
func (c *Client) Call(ctx context.Context, at, name string, in, out any) error {
	return c.call(ctx, at, name, in, out, once)
}

// callKind selects the retry behavior of Call, Query or Command.
type callKind int

const (
	once callKind = iota
	query
	command
)

func (c *Client) call(ctx context.Context, at, name string, in, out any, kind callKind) error {
	body, err := json.Marshal(in)
	if err != nil {
		return fmt.Errorf("%w: encode %s: %w", ErrNotSent, name, err)
	}
	// Nothing is sent before there is a connection, even if ctx expires first.
	var connected atomic.Bool
	over := make(chan struct{})
	defer close(over)
	traced := httptrace.WithClientTrace(context.WithValue(ctx, callDoneKey{}, (<-chan struct{})(over)), &httptrace.ClientTrace{GotConn: func(httptrace.GotConnInfo) { connected.Store(true) }})
	req, err := http.NewRequestWithContext(traced, http.MethodPost, "https://member/"+name, bytes.NewReader(body))
	if err != nil {
		return fmt.Errorf("%w: %w", ErrNotSent, err)
	}
	if o := origin.Of(ctx); o.OperationID != "" {
		req.Header.Set(originHeader, o.Encode())
	}
	var r response
	switch kind {
	case query:
		req.Header["Idempotency-Key"] = nil // net/http retries a request with this header, and omits it if it has no value
		r = linger(c.peer(at), req, connected.Load)
	case command:
		r = deliver(c.peer(at), req, body)
	case once:
		r = exchange(c.peer(at), req)
	}
	if err := r.err; err != nil {
		if !connected.Load() && !errors.Is(err, ErrNotSent) {
			err = fmt.Errorf("%w: %w", ErrNotSent, err)
		}
		return fmt.Errorf("%s to %s: %w", name, at, err)
	}
	if len(r.body) > MaxResponseBytes {
		return fmt.Errorf("%s to %s: the response has more than %d MiB", name, at, MaxResponseBytes>>20)
	}
	if r.status != http.StatusOK {
		e := &RPCError{}
		if json.Unmarshal(r.body, e) != nil || e.Code == "" {
			return fmt.Errorf("%s to %s: returned %d %s", name, at, r.status, http.StatusText(r.status))
		}
		e.Status = r.status
		return e
	}
	if err := json.Unmarshal(r.body, out); err != nil {
		return fmt.Errorf("%s to %s: decode the response: %w", name, at, err)
	}
	return nil
}
