package console

import (
	"context"
	"io"
	"net/http"
	"net/url"
	"strconv"
	"time"

	"github.com/pollux-ha/pollux/display"
)

// ScreenPicture is a frame of a guest's screen: GET /api/v1/guests/{name}/screen. With after=NEXT from an earlier
// response it holds only the changes, and wait=SECONDS waits for a change. It never shows anything that a failover
// could undo.
type ScreenPicture = display.Update

// ScreenInput is a batch of keyboard and mouse events, and ScreenEvent is one of them.
type (
	ScreenInput = display.Input
	ScreenEvent = display.Event
)

// ScreenRequest sends input to a guest: POST /api/v1/guests/{name}/screen. The empty response is sent once a failover
// can no longer lose the input. A failed request may be retried unchanged: each event is applied once.
type ScreenRequest struct {
	ScreenInput
	Operator string `json:"operator,omitempty"`
	DryRun   bool   `json:"dry_run,omitempty"`
}

// Screen returns the changes to a guest's screen since an earlier frame, waiting up to wait for one. If after is empty,
// it returns the whole screen.
func (c *Client) Screen(ctx context.Context, name, after string, wait time.Duration) (*ScreenPicture, error) {
	q := url.Values{"after": {after}, "wait": {strconv.FormatFloat(wait.Seconds(), 'f', 3, 64)}}
	return call[ScreenPicture](ctx, c, http.MethodGet, "/guests/"+url.PathEscape(name)+"/screen?"+q.Encode(), nil)
}

// TypeOnScreen sends keyboard and mouse input to a guest.
func (c *Client) TypeOnScreen(ctx context.Context, name string, r ScreenRequest) error {
	_, err := call[struct{}](ctx, c, http.MethodPost, "/guests/"+url.PathEscape(name)+"/screen", r)
	return err
}

// Screenshot returns a guest's screen as a PNG file: GET /api/v1/guests/{name}/screenshot.
func (c *Client) Screenshot(ctx context.Context, name string) ([]byte, error) {
	resp, err := c.do(ctx, http.MethodGet, "/guests/"+url.PathEscape(name)+"/screenshot", nil)
	if err != nil {
		return nil, err
	}
	defer resp.Body.Close()
	if resp.StatusCode != http.StatusOK {
		return nil, responseError(resp)
	}
	b, err := io.ReadAll(io.LimitReader(resp.Body, maxResponseBytes))
	if err != nil {
		return nil, Errorf(CodeUnavailable, "the daemon's response was interrupted: %v", err)
	}
	return b, nil
}
