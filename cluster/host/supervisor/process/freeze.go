package process

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"time"

	"github.com/pollux-ha/pollux/cluster/host/qga"
	"github.com/pollux-ha/pollux/cluster/ipc"
	"github.com/pollux-ha/pollux/internal/errdefs"
)

// The file systems of a guest are frozen while its disks are copied. Whoever has ordered that may die before the thaw, and the guest would hang
// for ever. So the guest's process is told when to thaw them before the agent is told to freeze them.

const (
	// DefaultFreeze is how long file systems stay frozen at most if the order does not say it.
	DefaultFreeze = 5 * time.Minute
	// MaxFreeze is the longest that an order can say.
	MaxFreeze = 24 * time.Hour
	// windowsFreeze is when Windows lets programs write again by itself, though its agent goes on saying "frozen".
	windowsFreeze = 10 * time.Second
	// failedFreeze is when what a freeze without success has left frozen is thawed.
	failedFreeze = time.Second
	// freezeTold is how long a process may take to confirm the limit.
	freezeTold = 5 * time.Second
)

// AgentReply is the outcome of a command to a guest's agent.
type AgentReply struct {
	Answer json.RawMessage `json:"answer"` // the agent's own
	// ThawsInMS is when file systems that were frozen are thawed, if nobody does it before; 0: nothing was frozen, or nobody thaws it.
	ThawsInMS int64 `json:"thaws_in_ms,omitempty"`
}

// Agent has the agent in the guest do something. limit is for how long its file systems are frozen at most; 0: DefaultFreeze.
func (p *Process) Agent(ctx context.Context, command string, limit time.Duration) (r AgentReply, err error) {
	ask := func(command string) (json.RawMessage, error) {
		answer, err := qga.Do(ctx, p.agentSocket(), command)
		switch {
		case errors.Is(err, qga.ErrAgent):
			return nil, fmt.Errorf("%w: %w", errdefs.ErrRefused, err)
		case err != nil:
			return nil, fmt.Errorf("%w: %w", errdefs.ErrUnreachable, err)
		}
		return answer, nil
	}
	limited := p.Follows(ipc.OrderThaw) // before level 2: else nobody thaws them in time
	switch {
	case command == "freeze" && limited:
		return p.freezeAsLongAsItCan(ctx, limit, ask)
	case command == "thaw" && limited:
		return p.thaw(ask)
	case command == "shutdown":
		before := p.shutdownAsked.Swap(new(time.Now())) // the guest may be off before ask returns
		if r.Answer, err = ask(command); err != nil {
			p.shutdownAsked.Store(before)
		}
		return r, err
	}
	r.Answer, err = ask(command)
	return r, err
}

// AskedToShutDown reports that the guest's agent was recently told to shut it down.
func (p *Process) AskedToShutDown(within time.Duration) bool {
	at := p.shutdownAsked.Load()
	return at != nil && time.Since(*at) < within
}

// CheckFreeze says why a command can't have a time limit; 0: none was given.
func CheckFreeze(command string, limit time.Duration) error {
	switch {
	case limit == 0:
	case command != "freeze":
		return fmt.Errorf("%w: a time limit applies only to freeze, not to %s", errdefs.ErrRefused, command)
	case limit < time.Second || limit > MaxFreeze:
		return fmt.Errorf("%w: file systems can be frozen for 1s to %v, not for %v", errdefs.ErrRefused, MaxFreeze, limit)
	}
	return nil
}

func (p *Process) limitFreeze(d time.Duration) {
	p.Give(ipc.Order{Kind: ipc.OrderThaw, ThawSeconds: d.Seconds()})
}

// freezeAsLongAsItCan is freeze, for no longer than the guest's system keeps it up.
func (p *Process) freezeAsLongAsItCan(ctx context.Context, limit time.Duration, ask func(command string) (json.RawMessage, error)) (r AgentReply, err error) {
	answer, err := ask("info") // before: an agent that has frozen refuses it, as does an old one
	if errors.Is(err, errdefs.ErrUnreachable) {
		return r, err
	}
	var system struct{ ID string }
	_ = json.Unmarshal(answer, &system)
	if guess := err != nil && p.spec.CPU.HyperV && p.frozenUntil().IsZero(); system.ID != "mswindows" && !guess {
		return p.freeze(ctx, limit, ask)
	}
	p.setCopyOnly(ctx)
	// Windows' time begins when its programs have got ready, which may take longer than the freeze lasts.
	if r, err = p.freeze(ctx, qga.Patience+windowsFreeze, ask); err == nil {
		limit = min(cmp.Or(limit, DefaultFreeze), windowsFreeze)
		p.limitFreeze(limit)
		r.ThawsInMS = limit.Milliseconds()
	}
	return r, err
}

// setCopyOnly keeps Windows from taking the next freeze for a full backup, or remembers why it can't.
func (p *Process) setCopyOnly(ctx context.Context) {
	var why ipc.FullBackup
	if err := qga.SetCopyOnly(ctx, p.agentSocket()); errors.Is(err, qga.ErrNoCopyOnly) {
		why = ipc.OldAgent
	} else if err != nil {
		why = ipc.OptionNotSet
	}
	p.fullBackup.Store(why)
}

// WithFullBackup adds to a status of the process why its last freeze may not have been copy-only.
func (p *Process) WithFullBackup(s ipc.Status) ipc.Status {
	if why, _ := p.fullBackup.Load().(ipc.FullBackup); why != "" {
		f := *cmp.Or(s.Freeze, &ipc.Freeze{})
		f.FullBackup, s.Freeze = why, &f
	}
	return s
}

// freeze has the agent freeze the guest's file systems, for limit at most.
func (p *Process) freeze(ctx context.Context, limit time.Duration, ask func(command string) (json.RawMessage, error)) (r AgentReply, err error) {
	if limit == 0 {
		limit = DefaultFreeze
	}
	before := p.frozenUntil()
	if !before.IsZero() {
		var state string
		if answer, err := ask("freeze-status"); err != nil {
			return r, err
		} else if json.Unmarshal(answer, &state) == nil && state == "frozen" {
			return r, fmt.Errorf("%w: the file systems are frozen already, until %s: thaw them first", errdefs.ErrRefused, before.Format(time.DateTime+" MST"))
		}
	}
	p.limitFreeze(limit)
	for end := time.Now().Add(freezeTold); ; {
		if until := p.frozenUntil(); !until.IsZero() && !until.Equal(before) {
			break
		}
		select {
		case <-ctx.Done():
			return r, ctx.Err()
		case <-p.exited:
			return r, fmt.Errorf("%w: the guest's process has exited", errdefs.ErrUnreachable)
		case <-time.After(connectEvery):
		}
		if time.Now().After(end) {
			return r, fmt.Errorf("%w: nothing is frozen, because the guest's process did not confirm the time limit", errdefs.ErrUnreachable)
		}
	}
	if r.Answer, err = ask("freeze"); err != nil {
		p.limitFreeze(failedFreeze)
		return r, err
	}
	r.ThawsInMS = max(1, time.Until(p.frozenUntil()).Milliseconds())
	return r, nil
}

// thaw has the agent thaw them. Where that has happened before, whoever has copied a disk has to know.
func (p *Process) thaw(ask func(command string) (json.RawMessage, error)) (r AgentReply, err error) {
	if r.Answer, err = ask("thaw"); err != nil {
		return r, err
	}
	_, s, _ := p.Said()
	p.limitFreeze(0)
	if f := s.Freeze; f != nil && !f.Ended.IsZero() {
		return r, fmt.Errorf("%w: the file systems were thawed at %s already, because %s: a copy that took longer is not consistent", errdefs.ErrRefused, f.Ended.Format(time.DateTime+" MST"), f.Why)
	}
	return r, nil
}

// frozenUntil is when the process thaws what is frozen; zero: nothing is, as far as it knows.
func (p *Process) frozenUntil() time.Time {
	if _, s, _ := p.Said(); s.Freeze != nil {
		return s.Freeze.Until
	}
	return time.Time{}
}
