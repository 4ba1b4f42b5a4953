package stonith

import (
	"context"
	"crypto/rand"
	"fmt"
	"maps"
	"slices"
	"time"

	"go.uber.org/zap"

	"github.com/pollux-ha/pollux/cluster/hostinfo"
	"github.com/pollux-ha/pollux/cluster/operations"
	"github.com/pollux-ha/pollux/cluster/raftstate"
	"github.com/pollux-ha/pollux/fencing/fenceagent"
	"github.com/pollux-ha/pollux/internal/errdefs"
	"github.com/pollux-ha/pollux/internal/textfmt"
)

// Request is an operator's request to a host's fence device.
type Request struct {
	Host string
	Off  bool // power the host off, instead of only querying its state
	// EvenPrimary extends Off to a host that is the primary of a guest.
	EvenPrimary bool
	Operator    string
}

// Check returns an error if a request can't be carried out.
func (f *Fencer) Check(o Request) error {
	if _, ok := f.devices[o.Host]; !ok {
		return fmt.Errorf("%w: %s has no fence device for %q in its configuration (fencing.hosts)", errdefs.ErrRefused, f.deps.Host, o.Host)
	}
	if !o.Off || o.EvenPrimary {
		return nil
	}
	for _, a := range f.deps.Guests() {
		if a.Runs() && a.Primary.Host == o.Host && !a.IsGone(a.Primary) {
			return fmt.Errorf("%w: %s is the primary of guest %s; switch it over first, or use --even-primary", errdefs.ErrRefused, o.Host, a.Guest)
		}
	}
	return nil
}

// Test asks a host's fence device for its state. With Off it powers the host off first, and returns an error unless the
// device confirms it.
func (f *Fencer) Test(ctx context.Context, o Request) (hostinfo.FenceDevice, error) {
	info := f.DeviceInfo(o.Host)
	if err := f.Check(o); err != nil {
		return info, err
	}
	device, err := open(f.deps.Config.Hosts[o.Host])
	if err == nil && o.Off {
		err = f.cut(ctx, device, o)
	}
	if err == nil {
		var is fenceagent.Power
		is, err = f.powerStatus(ctx, o.Host, device)
		info.Power = string(is)
	}
	if err != nil {
		info.Error = err.Error()
		if o.Off {
			return info, err
		}
	}
	return info, nil
}

// cut powers a host off, and returns once its devices confirm it. It needs the cluster's permission unless EvenPrimary
// is set.
func (f *Fencer) cut(ctx context.Context, device fenceagent.Levels, o Request) error {
	if err := f.deps.Operators.Record(ctx, o.Operator, "", "power off a host", map[string]any{"target": o.Host, "agent": device.Name(), "even_primary": o.EvenPrimary}); err != nil {
		return err
	}
	if !o.EvenPrimary {
		refused, err := f.permit(ctx, o.Host, "an operator's request")
		if refused == "" { // permitted, or the answer was lost
			defer func() {
				ctx, cancel := context.WithTimeout(f.deps.Tasks.Context(), releaseTimeout) // ctx may have ended with the operator's connection
				defer cancel()
				f.release(ctx, o.Host)
			}()
		}
		if err != nil {
			return err
		}
		if refused != "" {
			return fmt.Errorf("%w: %s", errdefs.ErrRefused, refused)
		}
	}
	guests := f.deps.Guests() // before the cut: a later process may be alive
	by := "requested by " + operations.Name(o.Operator)
	f.report(o.Host, hostinfo.FenceShooting, Loser{}, by)
	if err := device.PowerOff(ctx); err != nil {
		f.report(o.Host, hostinfo.FenceFailed, Loser{}, err.Error())
		return err
	}
	stage := hostinfo.FenceOff
	if !device.CutPower() {
		stage = hostinfo.FenceCutOff
	}
	f.report(o.Host, stage, Loser{}, by)
	if stage == hostinfo.FenceOff {
		f.endRestartDelays(ctx, guests, o)
	}
	return nil
}

// endRestartDelays records that the primaries of mirrored guests have died with their host's power.
func (f *Fencer) endRestartDelays(ctx context.Context, guests []raftstate.Assignment, o Request) {
	for _, a := range guests {
		if !a.Mirrored || a.Primary.Host != o.Host {
			continue
		}
		c := raftstate.Command{Kind: raftstate.Disclaim, ID: rand.Text(), Guest: a.Guest, Term: a.Term, By: a.Primary, Operator: operations.Name(o.Operator), Reason: confirmedOff(o.Host)}
		if _, err := f.deps.Propose(ctx, c); err != nil {
			f.deps.Log.Warn("the power-off was not recorded, so mirrors wait for their restart delay", zap.Error(err))
			return
		}
	}
}

func confirmedOff(host string) string { return "confirmed by the fence agent: " + host + " is off" }

// powerStatus asks a device whether its host is on. A response shows that the device works, and clears the report of a
// failed fencing.
func (f *Fencer) powerStatus(ctx context.Context, host string, device fenceagent.Levels) (fenceagent.Power, error) {
	is, err := device.Status(ctx)
	if err == nil && !device.CutPower() {
		is, err = "", fmt.Errorf("%s does not switch power: its status %q refers to something else, and the host may be running", device.Name(), is)
	}
	if err == nil {
		f.probes.record(host, "", time.Now())
		f.reports.clear(host)
	}
	return is, err
}

// ConfirmOff returns the reason to log when an operator declares a host off. If this host has a device that controls
// that host's power, ConfirmOff queries it, and returns an error if the host is on.
func (f *Fencer) ConfirmOff(ctx context.Context, host string) (string, error) {
	reason := "confirmed by the operator: " + host + " is off"
	if d, ok := f.devices[host]; !ok || !d.cutsPower() {
		return reason, nil
	}
	info, err := f.Test(ctx, Request{Host: host})
	switch {
	case err != nil:
		return "", err
	case info.Error != "":
		return reason + "; the fence agent could not confirm it: " + info.Error, nil
	case info.Power != string(fenceagent.PowerOff):
		return "", fmt.Errorf("%w: the fence agent reports that %s is on; power it off first: `pollux fence test %s --off`", errdefs.ErrRefused, host, textfmt.Shell(host))
	}
	return confirmedOff(host), nil
}

// DeviceInfo describes a host's device from the configuration.
func (f *Fencer) DeviceInfo(host string) hostinfo.FenceDevice {
	c := f.deps.Config.Hosts[host]
	return hostinfo.FenceDevice{Host: host, Agent: agents(c), Action: c.Action}
}

// Info describes this host's fencing, and the quarantined hosts.
func (f *Fencer) Info() hostinfo.Fencing {
	info := hostinfo.Fencing{
		When: string(f.deps.Config.When), Devices: []hostinfo.FenceDevice{}, Reports: f.reports.list(), KeptOut: append([]raftstate.Quarantine{}, f.deps.Out()...),
		Watchdog: f.deps.Watchdog.Info(),
	}
	for _, host := range slices.Sorted(maps.Keys(f.devices)) {
		d, silent := f.DeviceInfo(host), f.probes.failure(host)
		d.Error, d.Since = silent.why, silent.since
		info.Devices = append(info.Devices, d)
	}
	return info
}
