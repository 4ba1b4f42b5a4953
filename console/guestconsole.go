package console

import (
	"context"
	"net/http"
	"net/url"
	"strconv"
	"time"

	"github.com/pollux-ha/pollux/cluster/ipc"
)

// GuestConsole is the newest part of what a guest has written to its serial console: GET /api/v1/guests/{name}/console?bytes=N. With
// after=NEXT of an earlier answer it is what came behind that, and with wait=SECONDS the answer waits for some of it.
type GuestConsole struct {
	Host string `json:"host"` // where it lies
	Text string `json:"text" see:"operator"`
	// Next is where the text ends, for a question about what comes behind it.
	Next string `json:"next,omitempty"`
}

// TypeRequest has something typed on a guest's serial console: POST /api/v1/guests/{name}/console. The answer is empty: what the guest makes of
// it, the console shows.
type TypeRequest struct {
	// Text is what the keys send to a terminal's program: Enter is "\r", Ctrl-C is "\x03". At most 4,096 bytes.
	Text     string `json:"text"`
	Operator string `json:"operator,omitempty"`
	DryRun   bool   `json:"dry_run,omitempty"`
}

// TypeOnConsole types on a guest's serial console.
func (c *Client) TypeOnConsole(ctx context.Context, name string, r TypeRequest) error {
	_, err := call[struct{}](ctx, c, http.MethodPost, "/guests/"+url.PathEscape(name)+"/console", r)
	return err
}

// FollowConsole reads what a guest has written to its console behind the end of an earlier answer, and waits for some of it. Without an earlier
// answer it reads the newest part.
func (c *Client) FollowConsole(ctx context.Context, name string, after *GuestConsole, wait time.Duration) (*GuestConsole, error) {
	q := url.Values{"bytes": {strconv.Itoa(ipc.ConsoleMax)}, "wait": {strconv.FormatFloat(wait.Seconds(), 'f', 3, 64)}}
	if after != nil {
		q.Set("after", after.Next)
	}
	return call[GuestConsole](ctx, c, http.MethodGet, "/guests/"+url.PathEscape(name)+"/console?"+q.Encode(), nil)
}

// GuestConsole reads the newest bytes of what a guest has written to its console; 0: 32 KiB.
func (c *Client) GuestConsole(ctx context.Context, name string, bytes int) (*GuestConsole, error) {
	path := "/guests/" + url.PathEscape(name) + "/console"
	if bytes > 0 {
		path += "?bytes=" + strconv.Itoa(bytes)
	}
	return call[GuestConsole](ctx, c, http.MethodGet, path, nil)
}
