package console

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net"
	"net/http"
	"net/url"
	"strconv"
	"strings"
	"syscall"

	"github.com/pollux-ha/pollux/cluster/auth"
	"github.com/pollux-ha/pollux/cluster/auth/sessions"
	"github.com/pollux-ha/pollux/cluster/pki"
	"github.com/pollux-ha/pollux/internal/names"
)

// Client talks to a daemon, over its Unix socket or, as a user, over TLS. Errors are *Error.
type Client struct {
	endpoint string // the socket's path, or NAME@ADDRESS
	base     string // prefix of all URLs
	token    string // empty for the Unix socket
	http     *http.Client
	// operator names the caller on the Unix socket; empty if unspecified.
	operator string
}

// OperatorHeader carries the query-escaped name of a caller on the Unix socket, for the event log. Operations carry it
// in their bodies.
const OperatorHeader = "Pollux-Operator"

// NewOperatorClient is like NewClient, but sends the operator's name with each request.
func NewOperatorClient(socket, operator string) *Client {
	c := NewClient(socket)
	c.operator = operator
	return c
}

// NewClient returns a client of the daemon that listens on socket (run_dir/pollux.sock).
func NewClient(socket string) *Client {
	var d net.Dialer
	return &Client{endpoint: socket, base: "http://pollux", http: &http.Client{Transport: &http.Transport{
		DialContext: func(ctx context.Context, _, _ string) (net.Conn, error) {
			return d.DialContext(ctx, "unix", socket)
		},
		DisableKeepAlives: true,
	}}}
}

// NewTransportClient returns a client whose transport handles connection and authentication.
func NewTransportClient(transport http.RoundTripper) *Client {
	return &Client{endpoint: "the API", base: "http://pollux", http: &http.Client{Transport: transport}}
}

// NewUserClient returns a client of a member's API (api_address) that authenticates with a user's API token or session
// token. at has the form NAME@ADDRESS:PORT. The token is sent only to the member of that name in the token's own
// cluster.
func NewUserClient(at, token string) (*Client, error) {
	name, address, _ := strings.Cut(at, "@")
	if _, _, err := net.SplitHostPort(address); err != nil || names.Machine(name) != nil {
		return nil, Errorf(CodeInvalid, "%q: specify a member and its api_address, like a@10.77.1.1:7702", at)
	}
	var cluster string
	var err error
	if token = strings.TrimSpace(token); strings.HasPrefix(token, sessions.Prefix) {
		cluster, err = sessions.ClusterOf(token)
	} else {
		var t auth.Token
		t, err = auth.ParseToken(token)
		cluster, token = t.CAFingerprint, t.String()
	}
	if err != nil {
		return nil, Errorf(CodeInvalid, "%v", err)
	}
	return &Client{endpoint: at, base: "https://" + address, token: token, http: &http.Client{
		Transport: &http.Transport{TLSClientConfig: pki.APIClientConfig(cluster, name), DisableKeepAlives: true},
		// Don't follow redirects, which could leak the token.
		CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse },
	}}, nil
}

// Status returns the status of the cluster.
func (c *Client) Status(ctx context.Context) (*ClusterStatus, error) {
	return call[ClusterStatus](ctx, c, http.MethodGet, "/status", nil)
}

// Guests lists all guests, sorted by name.
func (c *Client) Guests(ctx context.Context) ([]Guest, error) {
	g, err := call[[]Guest](ctx, c, http.MethodGet, "/guests", nil)
	if err != nil {
		return nil, err
	}
	return *g, nil
}

// Guest returns one guest.
func (c *Client) Guest(ctx context.Context, name string) (*Guest, error) {
	return call[Guest](ctx, c, http.MethodGet, "/guests/"+url.PathEscape(name), nil)
}

// Create creates a guest.
func (c *Client) Create(ctx context.Context, r CreateRequest) (*Guest, error) {
	return call[Guest](ctx, c, http.MethodPost, "/guests", r)
}

// Start starts a guest.
func (c *Client) Start(ctx context.Context, name string, r StartRequest) (*Guest, error) {
	return call[Guest](ctx, c, http.MethodPost, "/guests/"+url.PathEscape(name)+"/start", r)
}

// Stop stops a guest.
func (c *Client) Stop(ctx context.Context, name string, r StopRequest) (*Guest, error) {
	return call[Guest](ctx, c, http.MethodPost, "/guests/"+url.PathEscape(name)+"/stop", r)
}

// Delete deletes a stopped guest and returns its last state.
func (c *Client) Delete(ctx context.Context, name string, r DeleteRequest) (*Guest, error) {
	return call[Guest](ctx, c, http.MethodDelete, "/guests/"+url.PathEscape(name), r)
}

// Switchover exchanges the roles of primary and replica.
func (c *Client) Switchover(ctx context.Context, name string, r SwitchoverRequest) (*Guest, error) {
	return call[Guest](ctx, c, http.MethodPost, "/guests/"+url.PathEscape(name)+"/switchover", r)
}

// Protect asks for a replica and waits until the guest is protected.
func (c *Client) Protect(ctx context.Context, name string, r ProtectRequest) (*Guest, error) {
	return call[Guest](ctx, c, http.MethodPost, "/guests/"+url.PathEscape(name)+"/protect", r)
}

// SetCPU changes or recomputes a stopped guest's CPU model.
func (c *Client) SetCPU(ctx context.Context, name string, r SetCPURequest) (*Guest, error) {
	return call[Guest](ctx, c, http.MethodPost, "/guests/"+url.PathEscape(name)+"/cpu", r)
}

// Token issues a join token.
func (c *Client) Token(ctx context.Context, r TokenRequest) (*Token, error) {
	return call[Token](ctx, c, http.MethodPost, "/tokens", r)
}

// RemoveMember removes a member from the cluster.
func (c *Client) RemoveMember(ctx context.Context, name string, r RemoveMemberRequest) (*Member, error) {
	return call[Member](ctx, c, http.MethodDelete, "/members/"+url.PathEscape(name), r)
}

// Events returns the newest events of the connected host's log, oldest first. A limit of 0 means 100, and an empty
// guest means all.
func (c *Client) Events(ctx context.Context, limit int, guest string) ([]Event, error) {
	q := url.Values{}
	if limit > 0 {
		q.Set("limit", strconv.Itoa(limit))
	}
	if guest != "" {
		q.Set("guest", guest)
	}
	e, err := call[[]Event](ctx, c, http.MethodGet, "/events?"+q.Encode(), nil)
	if err != nil {
		return nil, err
	}
	return *e, nil
}

const maxResponseBytes = 64 << 20

// do sends a request. The caller must close the response body, whatever the status.
func (c *Client) do(ctx context.Context, method, path string, body any) (*http.Response, error) {
	return c.send(ctx, method, path, http.Header{}, body)
}

// send is like do, with extra headers.
func (c *Client) send(ctx context.Context, method, path string, header http.Header, body any) (*http.Response, error) {
	var r io.Reader
	contentType := "application/json"
	if file, ok := body.(octetStream); ok {
		r, contentType = file, "application/octet-stream"
	} else if body != nil {
		b, err := json.Marshal(body)
		if err != nil {
			return nil, Errorf(CodeInvalid, "encode the request: %v", err)
		}
		r = bytes.NewReader(b)
	}
	req, err := http.NewRequestWithContext(ctx, method, c.base+"/api/v1"+path, r)
	if err != nil {
		return nil, Errorf(CodeInvalid, "%v", err)
	}
	req.Header = header
	if c.token != "" {
		req.Header.Set("Authorization", "Bearer "+c.token)
	}
	if c.operator != "" {
		req.Header.Set(OperatorHeader, url.QueryEscape(c.operator))
	}
	if body != nil {
		req.Header.Set("Content-Type", contentType)
	}
	resp, err := c.http.Do(req)
	if err != nil {
		if errors.Is(err, context.DeadlineExceeded) || errors.Is(err, context.Canceled) {
			if method == http.MethodGet {
				return nil, Errorf(CodeTimeout, "no response from the daemon in time: %v", err)
			}
			return nil, Errorf(CodeUnknown, "the daemon has not responded in time; check the guest's status before you retry")
		}
		if errors.Is(err, fs.ErrPermission) {
			return nil, Errorf(CodeUnavailable, "permission denied on the daemon's socket %s: run the command as root, or as the user that runs the daemon", c.endpoint)
		}
		if errors.Is(err, pki.ErrPeer) {
			return nil, Errorf(CodeUnavailable, "the server at %s does not match the token: %v", c.endpoint, err)
		}
		if c.token != "" {
			return nil, Errorf(CodeUnavailable, "the daemon is not responding at %s (check api_address there, and firewalls): %v", c.endpoint, err)
		}
		if errors.Is(err, fs.ErrNotExist) || errors.Is(err, syscall.ECONNREFUSED) {
			return nil, Errorf(CodeUnavailable, "the daemon is not responding on %s: it is not running. Start it with `systemctl start pollux`; a new machine needs `pollux setup` first", c.endpoint)
		}
		return nil, Errorf(CodeUnavailable, "the daemon is not responding on %s: %v", c.endpoint, err)
	}
	return resp, nil
}

func call[T any](ctx context.Context, c *Client, method, path string, body any) (*T, error) {
	resp, err := c.do(ctx, method, path, body)
	if err != nil {
		return nil, err
	}
	defer resp.Body.Close()
	return decodeResponse[T](resp)
}

func decodeResponse[T any](resp *http.Response) (*T, error) {
	if resp.StatusCode != http.StatusOK {
		return nil, responseError(resp)
	}
	b, err := io.ReadAll(io.LimitReader(resp.Body, maxResponseBytes))
	if err != nil {
		return nil, Errorf(CodeUnknown, "the daemon's response was interrupted: %v", err)
	}
	v := new(T)
	if err := json.Unmarshal(b, v); err != nil {
		return nil, Errorf(CodeFailed, "the daemon's response can't be read: %v", fmt.Errorf("%w", err))
	}
	return v, nil
}
