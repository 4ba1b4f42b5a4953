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

// A guest's file systems are frozen while its disks are copied. The client that requested the freeze may die before the
// thaw, which would hang the guest forever. So the guest's process gets a thaw deadline before the agent is asked to
// freeze.

const (
	// DefaultFreeze is the time limit of a freeze that specifies none.
	DefaultFreeze = 5 * time.Minute
	// MaxFreeze is the largest time limit allowed.
	MaxFreeze = 24 * time.Hour
	// windowsFreeze is the time after which Windows resumes writes by itself, although its agent still reports
	// "frozen".
	windowsFreeze = 10 * time.Second
	// failedFreeze is the delay before thawing whatever a failed freeze has left frozen.
	failedFreeze = time.Second
	// freezeConfirmTimeout is how long a process may take to confirm the limit.
	freezeConfirmTimeout = 5 * time.Second
)

// AgentReply is the outcome of a command to a guest's agent.
type AgentReply struct {
	Answer json.RawMessage `json:"answer"` // the agent's raw response
	// ThawsInMS is the time until the automatic thaw. It is 0 if nothing was frozen, or if there is no automatic thaw.
	ThawsInMS int64 `json:"thaws_in_ms,omitempty"`
}

// Agent runs a command on the guest agent. limit is the time limit of a freeze, or 0 for DefaultFreeze.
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
	limited := p.Supports(ipc.CommandThaw) // false before level 2, where there is no automatic thaw
	switch {
	case command == "freeze" && limited:
		return p.freezeWithinOSLimit(ctx, limit, ask)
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

// AskedToShutDown reports whether the guest agent was asked to shut down within the given time.
func (p *Process) AskedToShutDown(within time.Duration) bool {
	at := p.shutdownAsked.Load()
	return at != nil && time.Since(*at) < within
}

// CheckFreeze returns an error if limit is invalid for command. 0 means that no limit was given.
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
	p.Send(ipc.Command{Kind: ipc.CommandThaw, ThawSeconds: d.Seconds()})
}

// freezeWithinOSLimit is like freeze, but shortens the limit to what the guest's operating system sustains.
func (p *Process) freezeWithinOSLimit(ctx context.Context, limit time.Duration, ask func(command string) (json.RawMessage, error)) (r AgentReply, err error) {
	answer, err := ask("info") // ask first: a frozen agent rejects this, as does an old one
	if errors.Is(err, errdefs.ErrUnreachable) {
		return r, err
	}
	var system struct{ ID string }
	_ = json.Unmarshal(answer, &system)
	if guess := err != nil && p.spec.CPU.HyperV && p.frozenUntil().IsZero(); system.ID != "mswindows" && !guess {
		return p.freeze(ctx, limit, ask)
	}
	p.setCopyOnly(ctx)
	// Windows' timer starts once its applications are prepared, which may take longer than the freeze itself.
	if r, err = p.freeze(ctx, qga.FreezeTimeout+windowsFreeze, ask); err == nil {
		limit = min(cmp.Or(limit, DefaultFreeze), windowsFreeze)
		p.limitFreeze(limit)
		r.ThawsInMS = limit.Milliseconds()
	}
	return r, err
}

// setCopyOnly keeps Windows from treating the next freeze as a full backup, or records why it can't.
func (p *Process) setCopyOnly(ctx context.Context) {
	var why ipc.FullBackup
	if err := qga.SetCopyOnly(ctx, p.agentSocket()); errors.Is(err, qga.ErrNoCopyOnly) {
		why = ipc.OldAgent
	} else if err != nil {
		why = ipc.OptionNotSet
	}
	p.fullBackup.Store(why)
}

// WithFullBackup returns s with the reason why the last freeze may not have been copy-only.
func (p *Process) WithFullBackup(s ipc.Status) ipc.Status {
	if why, _ := p.fullBackup.Load().(ipc.FullBackup); why != "" {
		f := *cmp.Or(s.Freeze, &ipc.Freeze{})
		f.FullBackup, s.Freeze = why, &f
	}
	return s
}

// freeze makes the agent freeze the guest's file systems for at most limit.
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
	for end := time.Now().Add(freezeConfirmTimeout); ; {
		if until := p.frozenUntil(); !until.IsZero() && !until.Equal(before) {
			break
		}
		select {
		case <-ctx.Done():
			return r, ctx.Err()
		case <-p.exited:
			return r, fmt.Errorf("%w: the guest's process has exited", errdefs.ErrUnreachable)
		case <-time.After(connectInterval):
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

// thaw makes the agent thaw the file systems. It returns an error if they were already thawed automatically, because
// the caller's copy may then be inconsistent.
func (p *Process) thaw(ask func(command string) (json.RawMessage, error)) (r AgentReply, err error) {
	if r.Answer, err = ask("thaw"); err != nil {
		return r, err
	}
	_, s, _ := p.LastReport()
	p.limitFreeze(0)
	if f := s.Freeze; f != nil && !f.Ended.IsZero() {
		return r, fmt.Errorf("%w: the file systems were thawed at %s already, because %s: a copy that took longer is not consistent", errdefs.ErrRefused, f.Ended.Format(time.DateTime+" MST"), f.Why)
	}
	return r, nil
}

// frozenUntil returns the process's thaw deadline, or zero if it knows of no freeze.
func (p *Process) frozenUntil() time.Time {
	if _, s, _ := p.LastReport(); s.Freeze != nil {
		return s.Freeze.Until
	}
	return time.Time{}
}
