package console

import (
	"context"
	"net/http"
	"net/url"
	"strconv"
	"time"

	"github.com/pollux-ha/pollux/cluster/ipc"
)

// GuestConsole is a guest's latest serial console output: GET /api/v1/guests/{name}/console?bytes=N. With after=NEXT
// from an earlier response it is the output since then, and wait=SECONDS waits for some to arrive.
type GuestConsole struct {
	Host string `json:"host"` // where the output is stored
	Text string `json:"text" see:"operator"`
	// Next is the cursor at the end of Text, for the next request.
	Next string `json:"next,omitempty"`
}

// TypeRequest sends input to a guest's serial console: POST /api/v1/guests/{name}/console. The response is empty.
type TypeRequest struct {
	// Text is raw terminal input: Enter is "\r", Ctrl-C is "\x03". At most 4,096 bytes.
	Text     string `json:"text"`
	Operator string `json:"operator,omitempty"`
	DryRun   bool   `json:"dry_run,omitempty"`
}

// TypeOnConsole types on a guest's serial console.
func (c *Client) TypeOnConsole(ctx context.Context, name string, r TypeRequest) error {
	_, err := call[struct{}](ctx, c, http.MethodPost, "/guests/"+url.PathEscape(name)+"/console", r)
	return err
}

// FollowConsole returns the console output that follows an earlier response, waiting up to wait for some. If after is
// nil, it returns the latest output.
func (c *Client) FollowConsole(ctx context.Context, name string, after *GuestConsole, wait time.Duration) (*GuestConsole, error) {
	q := url.Values{"bytes": {strconv.Itoa(ipc.MaxConsoleBytes)}, "wait": {strconv.FormatFloat(wait.Seconds(), 'f', 3, 64)}}
	if after != nil {
		q.Set("after", after.Next)
	}
	return call[GuestConsole](ctx, c, http.MethodGet, "/guests/"+url.PathEscape(name)+"/console?"+q.Encode(), nil)
}

// GuestConsole returns the last bytes of a guest's console output; 0 means 32 KiB.
func (c *Client) GuestConsole(ctx context.Context, name string, bytes int) (*GuestConsole, error) {
	path := "/guests/" + url.PathEscape(name) + "/console"
	if bytes > 0 {
		path += "?bytes=" + strconv.Itoa(bytes)
	}
	return call[GuestConsole](ctx, c, http.MethodGet, path, nil)
}
