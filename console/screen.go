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

// ScreenPicture is what a guest's screen shows: GET /api/v1/guests/{name}/screen. With after=NEXT of an earlier answer it has what has changed
// since, and with wait=SECONDS the answer waits for a change. It has nothing that a takeover could undo.
type ScreenPicture = display.Picture

// ScreenInput is what somebody has done with a guest's keyboard and mouse, and ScreenEvent one thing of it.
type (
	ScreenInput = display.Input
	ScreenEvent = display.Event
)

// ScreenRequest gives a guest input: POST /api/v1/guests/{name}/screen. The answer is empty, and comes when no takeover can lose the input. A
// request that has failed may be sent again as it is: each event counts once.
type ScreenRequest struct {
	ScreenInput
	Operator string `json:"operator,omitempty"`
	DryRun   bool   `json:"dry_run,omitempty"`
}

// Screen reads what has changed on a guest's screen after an earlier picture, and waits for a change. Without one it reads all.
func (c *Client) Screen(ctx context.Context, name, after string, wait time.Duration) (*ScreenPicture, error) {
	q := url.Values{"after": {after}, "wait": {strconv.FormatFloat(wait.Seconds(), 'f', 3, 64)}}
	return call[ScreenPicture](ctx, c, http.MethodGet, "/guests/"+url.PathEscape(name)+"/screen?"+q.Encode(), nil)
}

// TypeOnScreen gives a guest input.
func (c *Client) TypeOnScreen(ctx context.Context, name string, r ScreenRequest) error {
	_, err := call[struct{}](ctx, c, http.MethodPost, "/guests/"+url.PathEscape(name)+"/screen", r)
	return err
}

// Screenshot is a guest's screen as a PNG file: GET /api/v1/guests/{name}/screenshot.
func (c *Client) Screenshot(ctx context.Context, name string) ([]byte, error) {
	resp, err := c.do(ctx, http.MethodGet, "/guests/"+url.PathEscape(name)+"/screenshot", nil)
	if err != nil {
		return nil, err
	}
	defer resp.Body.Close()
	if resp.StatusCode != http.StatusOK {
		return nil, answeredError(resp)
	}
	b, err := io.ReadAll(io.LimitReader(resp.Body, maxAnswerBytes))
	if err != nil {
		return nil, Errorf(CodeUnavailable, "the daemon's response was interrupted: %v", err)
	}
	return b, nil
}
