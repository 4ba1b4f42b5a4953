package ipc

import (
	"context"
	"encoding/json"
	"errors"
	"os"
	"time"

	"github.com/pollux-ha/pollux/display"
)

// CommandScreen carries a ScreenRequest. The ScreenResponse goes to the attached connection: a frame is too large for
// the control socket, where it could delay a failover.
const CommandScreen = "screen"

// MaxScreenResponseBytes limits a response. It fits the largest screen, filled with noise.
const MaxScreenResponseBytes = 16 << 20

// ScreenRequest sends Input to a guest. If Input is nil, it holds the arguments of display.Source.Poll.
type ScreenRequest struct {
	Input  *display.Input `json:"input,omitempty"`
	After  string         `json:"after,omitempty"`
	WaitMS int64          `json:"wait_ms,omitempty"`
}

// ScreenResponse is the result of a ScreenRequest.
type ScreenResponse struct {
	Update *display.Update `json:"picture,omitempty"`
	Error  string          `json:"error,omitempty"`
	Away   bool            `json:"away,omitempty"` // the error is a display.ErrUnavailable
}

// NewScreenResponse returns a response with err if that is not nil, and with p otherwise.
func NewScreenResponse(p *display.Update, err error) ScreenResponse {
	if err != nil {
		return ScreenResponse{Error: err.Error(), Away: errors.Is(err, display.ErrUnavailable)}
	}
	return ScreenResponse{Update: p}
}

// Serve runs the request on s, writes the response to the daemon's connection, and closes that. It is cancelled if the
// daemon hangs up.
func (q ScreenRequest) Serve(ctx context.Context, s display.Source, to *os.File) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	defer to.Close()
	context.AfterFunc(ctx, func() { to.Close() })
	go func() {
		_, _ = to.Read(make([]byte, 1)) // the daemon sends nothing, so this returns when it hangs up
		cancel()
	}()
	var a ScreenResponse
	if q.Input != nil {
		a = NewScreenResponse(nil, s.SendInput(ctx, *q.Input))
	} else {
		a = NewScreenResponse(s.Poll(ctx, q.After, time.Duration(q.WaitMS)*time.Millisecond))
	}
	_ = json.NewEncoder(to).Encode(a) // the daemon notices a failure
}
