package consoles

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/pollux-ha/pollux/cluster/ipc"
	"github.com/pollux-ha/pollux/cluster/net/rpc"
	"github.com/pollux-ha/pollux/cluster/operations"
	"github.com/pollux-ha/pollux/cluster/pki"
	"github.com/pollux-ha/pollux/cluster/raftstate"
	"github.com/pollux-ha/pollux/display"
	"github.com/pollux-ha/pollux/internal/errdefs"
	"github.com/pollux-ha/pollux/internal/textfmt"
	"github.com/pollux-ha/pollux/internal/throttle"
)

const (
	// ScreenCall is the RPC between members for a guest's screen.
	ScreenCall = "screen"
	// typingOnScreen is the operation name in the event log for keyboard and mouse input.
	typingOnScreen = "type on the screen"
	// screenTimeout is how long a response may take beyond the requested wait. A guest may leave its keyboard unread
	// for 5 s.
	screenTimeout = 10 * time.Second
)

// screenRequest is a request to the host that runs the guest.
type screenRequest struct {
	ipc.ScreenRequest
	Guest    string `json:"guest"`
	Operator string `json:"operator,omitempty"`
}

var screenCall = operations.Call[screenRequest]{Name: ScreenCall}

// ReadScreen returns a frame, as the method of display.Source does. An error that wraps errdefs.ErrUnreachable is worth a
// retry.
func (c *Consoles) ReadScreen(ctx context.Context, guest, after string, wait time.Duration, operator string) (*display.Update, error) {
	return c.askScreen(ctx, screenRequest{ScreenRequest: ipc.ScreenRequest{After: after, WaitMS: wait.Milliseconds()}, Guest: guest, Operator: operator})
}

// Give sends input, as the method of display.Source does. It is in the event log before the first input event is
// delivered.
func (c *Consoles) Give(ctx context.Context, guest string, in display.Input, operator string) error {
	if _, err := c.CheckScreen(guest); err != nil {
		return err
	}
	if err := c.sessions.noteInput(operator, guest+" "+ScreenCall, func() error { return c.p.Log.Record(ctx, operator, guest, typingOnScreen, nil) }); err != nil {
		return err
	}
	_, err := c.askScreen(ctx, screenRequest{ScreenRequest: ipc.ScreenRequest{Input: &in}, Guest: guest, Operator: operator})
	return err
}

// CheckScreen returns an error if a guest's screen can't be used.
func (c *Consoles) CheckScreen(guest string) (raftstate.Assignment, error) {
	a, err := c.p.Node.Find(guest)
	switch {
	case err != nil:
	case !a.Spec.Screen:
		err = fmt.Errorf("%w: the guest has no screen; if it boots through firmware, `pollux guest set %s --screen` adds one at its next stop", errdefs.ErrRefused, textfmt.Shell(guest))
	case !a.Runs():
		err = fmt.Errorf("%w: the guest is not running (%s)", errdefs.ErrRefused, a.Mode)
	}
	return a, err
}

// askScreen queries the host that runs the guest. It gives up as soon as the primary changes, because a dead host would
// take long to time out.
func (c *Consoles) askScreen(ctx context.Context, q screenRequest) (*display.Update, error) {
	a, err := c.CheckScreen(q.Guest)
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(ctx, time.Duration(q.WaitMS)*time.Millisecond+screenTimeout)
	defer cancel()
	go func() {
		for throttle.Sleep(ctx, pollInterval) {
			if now, err := c.p.Node.Find(q.Guest); err != nil || now.Primary != a.Primary {
				cancel()
			}
		}
	}()
	var answer ipc.ScreenResponse
	host := a.Primary.Host
	if host == c.p.Host {
		answer = c.localScreen(ctx, a, q.ScreenRequest)
	} else {
		err = screenCall.Send(ctx, c.p.Signatures, c.p.Peers.Ask, host, q, &answer) // duplicate input is ignored
	}
	var refused *rpc.RPCError
	switch {
	case errors.As(err, &refused):
		return nil, fmt.Errorf("ask %s for the screen: %w", host, err)
	case err != nil:
		return nil, fmt.Errorf("%w: %s did not respond, or no longer runs the guest", errdefs.ErrUnreachable, host)
	case answer.Away:
		return nil, fmt.Errorf("%w: %s", errdefs.ErrUnreachable, textfmt.Text(answer.Error))
	case answer.Error != "" || answer.Update == nil && q.Input == nil:
		return nil, fmt.Errorf("%w: %s", errdefs.ErrRefused, textfmt.Text(answer.Error))
	case answer.Update != nil:
		answer.Update.Host = host
	}
	return answer.Update, nil
}

// AnswerScreen handles another member's request for the screen of a guest on this host.
func (c *Consoles) AnswerScreen(ctx context.Context, from pki.Peer, body []byte) (any, error) {
	q, giver, err := screenCall.Receive(c.p.Signatures, from, body)
	if err != nil {
		return nil, err
	}
	a, err := c.CheckScreen(q.Guest)
	if err != nil { // one of the two members is behind
		return ipc.NewScreenResponse(nil, fmt.Errorf("%w: %w", display.ErrUnavailable, err)), nil
	}
	if q.Input != nil {
		err := c.sessions.noteInput(giver.Actor()+" "+q.Operator, q.Guest+" "+ScreenCall, func() error {
			return c.p.Log.RecordFor(ctx, giver, q.Guest, typingOnScreen, map[string]any{}, true)
		})
		if err != nil {
			return nil, err
		}
	}
	ctx, cancel := context.WithTimeout(ctx, display.MaxWait+screenTimeout)
	defer cancel()
	return c.localScreen(ctx, a, q.ScreenRequest), nil
}

// localScreen queries the guest's process on this host.
func (c *Consoles) localScreen(ctx context.Context, a raftstate.Assignment, q ipc.ScreenRequest) ipc.ScreenResponse {
	err := errors.New("its process is not on this host")
	if c.p.Supervisors != nil && a.Primary.Host == c.p.Host {
		if p := c.p.Supervisors.Supervisor(a.Guest).Process(a.Primary); p != nil && p.Ready() {
			var answer ipc.ScreenResponse
			if answer, err = p.RequestScreen(ctx, q); err == nil {
				return answer
			}
		}
	}
	return ipc.NewScreenResponse(nil, fmt.Errorf("%w: %w", display.ErrUnavailable, err))
}
