package alarmrules

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/pollux-ha/pollux/cluster/alarms"
	"github.com/pollux-ha/pollux/cluster/availability"
	"github.com/pollux-ha/pollux/cluster/availability/slareport"
	"github.com/pollux-ha/pollux/cluster/clusterview"
	"github.com/pollux-ha/pollux/cluster/health"
	"github.com/pollux-ha/pollux/cluster/health/readiness"
	"github.com/pollux-ha/pollux/cluster/ipc"
	"github.com/pollux-ha/pollux/cluster/peers"
	"github.com/pollux-ha/pollux/cluster/raftstate"
	"github.com/pollux-ha/pollux/internal/textfmt"
)

// guest raises an alarm if a guest is down or would not survive the loss of its host.
func guest(g *clusterview.Guest, inMaintenance func(host string) bool) []alarms.Alarm {
	h := g.Health
	line := h.Alarm(g.Assignment)
	if line == "" || g.IsTrial() && !health.IsDown(h.State) { // a trial guest loses protection by design
		return nil
	}
	a := alarms.Alarm{Code: alarms.GuestNotProtected, Guest: g.Guest}
	switch {
	case h.State == health.Unknown:
		a.Code = alarms.GuestUnknown
	case health.IsDown(h.State):
		a.Code = alarms.GuestDown
	case len(h.Reasons) == 0, !slices.ContainsFunc(g.Spec.Hosts, func(host string) bool { return host != g.Primary.Host && !inMaintenance(host) }):
		a.Severity = alarms.Warning // there is no obstacle to protection, or the lack is intended
	}
	var last time.Time // the guest was protected until the last of its hosts failed
	for _, r := range h.Reasons {
		if r.Since.After(last) {
			last = r.Since.Time
		}
	}
	text, remedy := h.TextAndRemedy(g.Assignment)
	return []alarms.Alarm{raise(a, text, remedy).WithFirstSeen(last).WithLine(line)}
}

// crashed is the alarm for a guest whose process runs, but whose operating system does not.
func crashed(g *clusterview.Guest) []alarms.Alarm {
	r := g.Health.Crash
	if r == nil {
		return nil
	}
	return []alarms.Alarm{raise(alarms.Alarm{Code: alarms.GuestCrashed, Guest: g.Guest}, fmt.Sprintf("guest %s is down: %s", g.Guest, r.Text), r.Remedy).WithFirstSeen(r.Since.Time).WithSeparator("; ")}
}

// oneCopy is the alarm for a stopped guest that could not start without one of its hosts.
func oneCopy(g *clusterview.Guest) []alarms.Alarm {
	r := g.Health.OneCopy
	if r == nil {
		return nil
	}
	return []alarms.Alarm{raise(alarms.Alarm{Code: alarms.GuestOneCopy, Guest: g.Guest}, fmt.Sprintf("guest %s has one copy: %s", g.Guest, r.Text), r.Remedy).WithSeparator("; ")}
}

// halted raises an alarm for a guest that has stopped unexpectedly and stays off.
func halted(a *raftstate.Assignment) []alarms.Alarm {
	if a.Halted == "" || a.Desired == raftstate.DesiredRunning || a.IsTrial() {
		return nil
	}
	return []alarms.Alarm{raise(alarms.Alarm{Code: alarms.GuestHalted, Guest: a.Guest}, fmt.Sprintf("guest %s stopped unexpectedly: it %s", a.Guest, a.Halted.Text()),
		fmt.Sprintf("start it with `pollux guest start %s`, or confirm the stop with `pollux guest stop %s`", textfmt.Shell(a.Guest), textfmt.Shell(a.Guest))).WithSeparator("; ")}
}

// singleHost raises an alarm for a guest that has no second host.
func singleHost(a *raftstate.Assignment) []alarms.Alarm {
	if !readiness.ShouldSurvive(a) || !readiness.IsAlone(a) {
		return nil
	}
	host := strings.Join(a.Spec.Hosts, "")
	return []alarms.Alarm{raise(alarms.Alarm{Code: alarms.GuestSingleHost, Guest: a.Guest}, fmt.Sprintf("guest %s has no second host: it would not survive the loss of %s", a.Guest, host),
		fmt.Sprintf("give it one (`pollux guest hosts %s %s,NEW`), or acknowledge this if it needs none", textfmt.Shell(a.Guest), textfmt.Shell(host))).WithSeparator("; ")}
}

// incompatibleHosts raises an alarm for each of a guest's hosts that cannot run it.
func incompatibleHosts(g *clusterview.Guest) (all []alarms.Alarm) {
	for _, host := range slices.Sorted(maps.Keys(g.Unfit)) {
		all = append(all, raise(alarms.Alarm{Code: alarms.HostIncompatible, Guest: g.Guest, Host: host}, fmt.Sprintf("guest %s: %s", g.Guest, g.Unfit[host]), ""))
	}
	return all
}

// disks raises alarms for a guest's damaged and suspect disks.
func disks(g *clusterview.Guest) (all []alarms.Alarm) {
	for _, p := range g.Processes {
		if p.Status == nil {
			continue
		}
		all = append(all, damagedDisks(g.Guest, p.Host, p.Status.DiskDamage)...)
		for _, d := range p.Status.SuspectDisks {
			all = append(all, raise(alarms.Alarm{Code: alarms.DiskSuspect, Guest: g.Guest, Host: p.Host, Subject: fmt.Sprintf("disk %d", d.Disk)},
				fmt.Sprintf("disk %d of guest %s on %s is suspect, %d reads have failed", d.Disk, g.Guest, p.Host, d.Errors), "replace the underlying storage"))
		}
	}
	return all
}

// switchFrames raises alarms for the switch control frames that a guest sends.
func switchFrames(g *clusterview.Guest) (all []alarms.Alarm) {
	for _, p := range g.Processes {
		if p.Status == nil || p.Status.Role != ipc.RolePrimary {
			continue
		}
		for _, f := range p.Status.SwitchFrames {
			all = append(all, raise(alarms.Alarm{Code: alarms.SwitchControlFrames, Guest: g.Guest, Subject: fmt.Sprintf("card %d, %s", f.Card, f.Protocol)},
				fmt.Sprintf("guest %s sends %s frames on its NIC %d, which %s drops: they can make a switch disable the host's port", g.Guest, f.Protocol, f.Card, p.Host),
				fmt.Sprintf("Check for a bridge or VPN in the guest; to allow these frames: `pollux guest switch-control %s on`", textfmt.Shell(g.Guest))).WithSeparator(". "))
		}
	}
	return all
}

// nics raises alarms for NICs that have lost their connection or are at risk. A failure on the replica's host is
// reported instead as a reason why the guest is not protected.
func nics(g *clusterview.Guest, hosts map[string]peers.HostInfo) (all []alarms.Alarm) {
	for _, host := range g.Spec.Hosts {
		for _, c := range hosts[host].NICs[g.Guest] {
			if c.Reason != "" && g.Runs() && host == g.Primary.Host {
				all = append(all, raise(alarms.Alarm{Code: alarms.NICLost, Guest: g.Guest, Host: host, Subject: c.Network},
					fmt.Sprintf("guest %s has no connection to its network %s: on %s %s", g.Guest, c.Network, host, c.Reason), ""))
			}
			if c.Warning != "" {
				all = append(all, raise(alarms.Alarm{Code: alarms.NICWarning, Guest: g.Guest, Host: host, Subject: c.Network},
					fmt.Sprintf("guest %s, network %s, on %s: %s", g.Guest, c.Network, host, c.Warning), ""))
			}
		}
	}
	return all
}

// objectives raises alarms for guests that have missed their monthly objective, or nearly so.
func objectives(all []availability.Coverage) (found []alarms.Alarm) {
	for _, c := range all {
		a := alarms.Alarm{Code: alarms.ObjectiveMissed, Guest: c.Guest, Subject: c.Month}
		if !c.Missed() {
			if !c.AtRisk() {
				continue
			}
			a.Code = alarms.ObjectiveAtRisk
		}
		text := fmt.Sprintf("guest %s was unprotected for %s this month; its objective allows %s", c.Guest, slareport.Time(c.Counted()), slareport.Time(c.MaxSeconds))
		if c.DisputedSeconds > 0 {
			text += fmt.Sprintf("; members disagree about %s of the month", slareport.Time(c.DisputedSeconds))
		}
		found = append(found, raise(a, text, "`pollux report` shows the causes"))
	}
	return found
}
