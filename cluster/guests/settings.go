package guests

import (
	"context"
	"fmt"
	"time"

	"github.com/pollux-ha/pollux/cluster/guests/processors"
	"github.com/pollux-ha/pollux/cluster/host/keeper"
	"github.com/pollux-ha/pollux/cluster/pact"
	"github.com/pollux-ha/pollux/internal/base/refusal"
)

// Setting is a change of a guest's settings. It holds at once, also for a guest that runs: its process hears of it with the assignment.
type Setting struct {
	What    string // in the event log
	Key     string // of the new value there
	Value   any
	Before  func(pact.Spec) any // the old value
	Command pact.Command
}

// CDROM says what is in one of a guest's drives. CheckCDROM comes before it.
func CDROM(order pact.CDROM, drive int) Setting {
	what, before := "set-cdrom", func(s pact.Spec) any { return s.CDROM.Medium }
	if drive > 0 {
		what, before = "set-second-cdrom", func(s pact.Spec) any { return s.CDROM.Second.Medium }
	}
	return Setting{what, "medium", order.Medium, before, pact.Command{Kind: pact.SetCDROM, CDROM: order, Drive: drive}}
}

// CheckCDROM says why a guest's drive can't get a medium. It completes the order for a guest that gets its drives by it.
func (r *Register) CheckCDROM(ctx context.Context, guest string, order *pact.CDROM, drive int) error {
	a, err := r.p.Node.Find(guest)
	if err != nil {
		return err
	}
	if !a.Spec.CDROM.Drive {
		*order = order.For(a.Spec.NeedsSATA() || drive > 0)
	}
	if _, why := a.WithCDROM(*order, drive); why != "" {
		return fmt.Errorf("%w: %s", refusal.ErrRefused, why)
	}
	a.Spec.CDROM = pact.CDROM{Drive: true, Medium: order.Medium, UserFile: order.UserFile} // what the other drive lacks is no objection
	return r.p.Hosts.CheckMedium(ctx, guest, a.Spec)
}

// Set changes a setting of a guest.
func (r *Register) Set(ctx context.Context, guest string, s Setting, operator string) error {
	a, err := r.p.Node.Find(guest)
	if err != nil {
		return err
	}
	detail := map[string]any{s.Key: s.Value, "before": s.Before(a.Spec)}
	if err := r.p.Log.Record(ctx, operator, guest, s.What, detail); err != nil {
		return err
	}
	c := s.Command
	c.Guest, c.Term, c.Operator = guest, a.Term, operator
	return r.p.Node.CommitSetting(ctx, c)
}

// CheckStartAfter says why a guest can't start after these.
func (r *Register) CheckStartAfter(guest string, others []string) error {
	err := pact.CheckStartAfter(guest, others, func(name string) ([]string, bool) {
		a, ok := r.p.Node.Guest(name)
		return a.Spec.StartAfter, ok
	})
	if err != nil {
		return fmt.Errorf("%w: %w", refusal.ErrRefused, err)
	}
	return nil
}

// StopTime is how long a guest may take to shut down, where an operator has ordered it to stop and has not said how long.
func (r *Register) StopTime(a pact.Assignment) time.Duration { return keeper.StopTime(r.p.Config, a) }

// CheckSetCPU says what CPU a guest would get, or why it can't get another one.
func (r *Register) CheckSetCPU(guest string, c processors.Change) (pact.Assignment, error) {
	a, err := r.p.Node.Find(guest)
	if err != nil {
		return a, err
	}
	return r.p.Processors.ForStopped(a, c)
}

// SetCPU chooses a stopped guest's CPU anew, from what its hosts have by now.
func (r *Register) SetCPU(ctx context.Context, guest string, c processors.Change, operator string) error {
	a, err := r.CheckSetCPU(guest, c)
	if err != nil {
		return err
	}
	was, _ := r.p.Node.Guest(guest)
	detail := map[string]any{"policy": a.Spec.CPU.Policy, "model": a.Spec.CPU.Model, "hyperv": a.Spec.CPU.HyperV, "before": was.Spec.CPU}
	if err := r.p.Log.Record(ctx, operator, guest, "set-cpu", detail); err != nil {
		return err
	}
	_, err = r.p.Node.Commit(ctx, pact.Command{Kind: pact.SetCPU, Guest: guest, Term: a.Term, CPU: &a.Spec.CPU, Operator: operator})
	return err
}
