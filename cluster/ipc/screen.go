package ipc

import (
	"context"
	"encoding/json"
	"errors"
	"os"
	"time"

	"github.com/pollux-ha/pollux/display"
)

// OrderScreen has a ScreenQuestion. The ScreenAnswer goes to the connection that comes along: a picture is too large for the conversation,
// in which a takeover must not wait behind it.
const OrderScreen = "screen"

// ScreenAnswerMax bounds an answer, in bytes: the largest screen, full of noise.
const ScreenAnswerMax = 16 << 20

// ScreenQuestion gives a guest Input. Without that it is the Look of a display.Source.
type ScreenQuestion struct {
	Input  *display.Input `json:"input,omitempty"`
	After  string         `json:"after,omitempty"`
	WaitMS int64          `json:"wait_ms,omitempty"`
}

// ScreenAnswer is what has come of a ScreenQuestion.
type ScreenAnswer struct {
	Picture *display.Picture `json:"picture,omitempty"`
	Error   string           `json:"error,omitempty"`
	Away    bool             `json:"away,omitempty"` // the error is a display.ErrAway
}

// NewScreenAnswer makes one.
func NewScreenAnswer(p *display.Picture, err error) ScreenAnswer {
	if err != nil {
		return ScreenAnswer{Error: err.Error(), Away: errors.Is(err, display.ErrAway)}
	}
	return ScreenAnswer{Picture: p}
}

// Answer asks a screen, and writes what it says to the daemon's connection, which it closes. It gives up when the daemon does.
func (q ScreenQuestion) Answer(ctx context.Context, s display.Source, to *os.File) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	defer to.Close()
	context.AfterFunc(ctx, func() { to.Close() })
	go func() {
		_, _ = to.Read(make([]byte, 1)) // the daemon says nothing, and hangs up
		cancel()
	}()
	var a ScreenAnswer
	if q.Input != nil {
		a = NewScreenAnswer(nil, s.Give(ctx, *q.Input))
	} else {
		a = NewScreenAnswer(s.Look(ctx, q.After, time.Duration(q.WaitMS)*time.Millisecond))
	}
	_ = json.NewEncoder(to).Encode(a) // the daemon notices
}
