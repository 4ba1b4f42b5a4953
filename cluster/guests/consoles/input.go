package consoles

import (
	"context"
	"fmt"
	"sync"
	"time"

	"github.com/pollux-ha/pollux/cluster/ipc"
	"github.com/pollux-ha/pollux/cluster/operations"
	"github.com/pollux-ha/pollux/cluster/pki"
	"github.com/pollux-ha/pollux/cluster/raftstate"
	"github.com/pollux-ha/pollux/internal/errdefs"
)

const (
	// MaxInput is how many bytes can be typed at once.
	MaxInput = 4096
	// sessionGap is the idle time after which further input is logged as a new session.
	sessionGap = 10 * time.Minute
	// maxInputSessions limits the tracked sessions. Beyond it, every input is logged.
	maxInputSessions = 1000
	// typing is the operation name in the event log.
	typing = "type on the console"
)

// inputSessions tracks who is typing on consoles, so that the event log records only the start of each session.
type inputSessions struct {
	mu   sync.Mutex
	last map[[2]string]time.Time // by operator and guest
}

// noteInput records input. If it starts a new session, it calls record first.
func (t *inputSessions) noteInput(operator, guest string, record func() error) error {
	if t.isNew(operator, guest, time.Now()) {
		if err := record(); err != nil {
			return err
		}
	}
	t.touch(operator, guest, time.Now())
	return nil
}

// isNew reports whether input at the time now starts a new session.
func (t *inputSessions) isNew(operator, guest string, now time.Time) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	for k, at := range t.last {
		if now.Sub(at) >= sessionGap {
			delete(t.last, k)
		}
	}
	_, active := t.last[[2]string{operator, guest}]
	return !active
}

// touch records the time of accepted input.
func (t *inputSessions) touch(operator, guest string, now time.Time) {
	t.mu.Lock()
	defer t.mu.Unlock()
	k := [2]string{operator, guest}
	if _, known := t.last[k]; known || len(t.last) < maxInputSessions {
		t.last[k] = now
	}
}

// inputRequest carries typed input to the host that runs the guest.
type inputRequest struct {
	Guest    string         `json:"guest"`
	Input    []byte         `json:"input"`
	Term     raftstate.Term `json:"term"` // the guest's, as the other member knows it
	Operator string         `json:"operator,omitempty"`
}

var typeCall = operations.Call[inputRequest]{Name: "type"}

// CheckType returns an error if the input can't be sent to a guest's console.
func (c *Consoles) CheckType(guest string, input []byte) (raftstate.Assignment, error) {
	if len(input) > MaxInput {
		return raftstate.Assignment{}, fmt.Errorf("%w: the input has %d bytes; the limit is %d", errdefs.ErrRefused, len(input), MaxInput)
	}
	return c.p.Node.FindRunning(guest)
}

// Type sends an operator's input to a guest's console. It is in the event log before the first key is delivered. Type
// does not wait for the guest, whose reaction appears on its console.
func (c *Consoles) Type(ctx context.Context, guest string, input []byte, operator string) error {
	a, err := c.CheckType(guest, input)
	if err != nil {
		return err
	}
	if err := c.sessions.noteInput(operator, guest, func() error { return c.p.Log.Record(ctx, operator, guest, typing, nil) }); err != nil {
		return err
	}
	host := a.Primary.Host
	if host == c.p.Host {
		return c.typeLocal(guest, input)
	}
	if _, ok := c.p.Node.Member(host); !ok {
		return errdefs.NoMember(host)
	}
	k := inputRequest{Guest: guest, Input: input, Term: a.Term, Operator: operator}
	if err := typeCall.Send(ctx, c.p.Signatures, c.p.Peers.Command, host, k, &struct{}{}); err != nil {
		return fmt.Errorf("type on %s: %w", host, err)
	}
	return nil
}

// AnswerType handles input that another member forwards for a guest on this host.
func (c *Consoles) AnswerType(ctx context.Context, from pki.Peer, body []byte) (any, error) {
	k, giver, err := typeCall.Receive(c.p.Signatures, from, body)
	if err != nil {
		return nil, err
	}
	if err := c.p.Node.WaitTerm(ctx, k.Guest, k.Term); err != nil {
		return nil, errdefs.Behind(err)
	}
	if _, err := c.CheckType(k.Guest, k.Input); err != nil {
		return nil, err
	}
	err = c.sessions.noteInput(giver.Actor()+" "+k.Operator, k.Guest, func() error {
		return c.p.Log.RecordFor(ctx, giver, k.Guest, typing, map[string]any{}, true)
	})
	if err != nil {
		return nil, err
	}
	return struct{}{}, c.typeLocal(k.Guest, k.Input)
}

// typeLocal sends input to a guest that runs on this host.
func (c *Consoles) typeLocal(guest string, input []byte) error {
	a, err := c.p.Node.FindRunning(guest)
	if err != nil {
		return err
	}
	if c.p.Supervisors == nil {
		return errdefs.ErrNoGuests
	}
	p := c.p.Supervisors.Supervisor(guest).Process(a.Primary)
	if a.Primary.Host != c.p.Host || p == nil || !p.Ready() {
		return fmt.Errorf("%w: the guest's process is not on this host", errdefs.ErrUnreachable)
	}
	if !p.Supports(ipc.CommandType) { // before level 2
		return fmt.Errorf("%w: the guest's process runs an earlier version with a read-only serial console; switch the guest over once, or restart it", errdefs.ErrRefused)
	}
	p.Send(ipc.Command{Kind: ipc.CommandType, Input: input})
	return nil
}
