package guests

import (
	"context"
	"fmt"
	"time"

	"github.com/pollux-ha/pollux/cluster/guests/cpumodel"
	"github.com/pollux-ha/pollux/cluster/host/supervisor"
	"github.com/pollux-ha/pollux/cluster/raftstate"
	"github.com/pollux-ha/pollux/internal/errdefs"
)

// Setting is a change of a guest's settings. It takes effect at once, even for a running guest, whose process receives
// it with the assignment.
type Setting struct {
	What    string // operation name in the event log
	Key     string // key of the new value there
	Value   any
	Before  func(raftstate.Spec) any // the old value
	Command raftstate.Command
}

// CDROM returns the setting that changes the medium in one of a guest's drives. Call CheckCDROM first.
func CDROM(cdrom raftstate.CDROM, drive int) Setting {
	what, before := "set-cdrom", func(s raftstate.Spec) any { return s.CDROM.Medium }
	if drive > 0 {
		what, before = "set-second-cdrom", func(s raftstate.Spec) any { return s.CDROM.Second.Medium }
	}
	return Setting{what, "medium", cdrom.Medium, before, raftstate.Command{Kind: raftstate.SetCDROM, CDROM: cdrom, Drive: drive}}
}

// CheckCDROM returns an error if a guest's drive can't get a medium. It completes cdrom for a guest that has no drives
// yet.
func (r *Registry) CheckCDROM(ctx context.Context, guest string, cdrom *raftstate.CDROM, drive int) error {
	a, err := r.p.Node.Find(guest)
	if err != nil {
		return err
	}
	if !a.Spec.CDROM.Drive {
		*cdrom = cdrom.WithDefaultBus(a.Spec.NeedsSATA() || drive > 0)
	}
	if _, why := a.WithCDROM(*cdrom, drive); why != "" {
		return fmt.Errorf("%w: %s", errdefs.ErrRefused, why)
	}
	a.Spec.CDROM = raftstate.CDROM{Drive: true, Medium: cdrom.Medium, UserFile: cdrom.UserFile} // ignore problems with the other drive's medium
	return r.p.Hosts.CheckMedium(ctx, guest, a.Spec)
}

// Set changes a setting of a guest.
func (r *Registry) Set(ctx context.Context, guest string, s Setting, operator string) error {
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

// CheckStartAfter returns an error if a guest can't start after the others.
func (r *Registry) CheckStartAfter(guest string, others []string) error {
	err := raftstate.CheckStartAfter(guest, others, func(name string) ([]string, bool) {
		a, ok := r.p.Node.Guest(name)
		return a.Spec.StartAfter, ok
	})
	if err != nil {
		return fmt.Errorf("%w: %w", errdefs.ErrRefused, err)
	}
	return nil
}

// StopTime returns how long a guest may take to shut down if the operator gave no timeout.
func (r *Registry) StopTime(a raftstate.Assignment) time.Duration {
	return supervisor.StopTimeout(r.p.Config, a)
}

// CheckSetCPU returns the guest with the CPU that it would get, or an error if its CPU can't be changed.
func (r *Registry) CheckSetCPU(guest string, c cpumodel.Change) (raftstate.Assignment, error) {
	a, err := r.p.Node.Find(guest)
	if err != nil {
		return a, err
	}
	return r.p.CPUs.ForStopped(a, c)
}

// SetCPU chooses a stopped guest's CPU model again, from its hosts' current features.
func (r *Registry) SetCPU(ctx context.Context, guest string, c cpumodel.Change, operator string) error {
	a, err := r.CheckSetCPU(guest, c)
	if err != nil {
		return err
	}
	was, _ := r.p.Node.Guest(guest)
	detail := map[string]any{"policy": a.Spec.CPU.Policy, "model": a.Spec.CPU.Model, "hyperv": a.Spec.CPU.HyperV, "before": was.Spec.CPU}
	if err := r.p.Log.Record(ctx, operator, guest, "set-cpu", detail); err != nil {
		return err
	}
	_, err = r.p.Node.Commit(ctx, raftstate.Command{Kind: raftstate.SetCPU, Guest: guest, Term: a.Term, CPU: &a.Spec.CPU, Operator: operator})
	return err
}
