package alarmrules

import (
	"cmp"
	"fmt"
	"maps"
	"net"
	"slices"
	"time"

	"github.com/pollux-ha/pollux/cluster/alarms"
	"github.com/pollux-ha/pollux/cluster/hostinfo"
	"github.com/pollux-ha/pollux/cluster/maintenance"
	"github.com/pollux-ha/pollux/cluster/peers"
	"github.com/pollux-ha/pollux/cluster/placement/eligibility"
	"github.com/pollux-ha/pollux/cluster/raftstate"
	"github.com/pollux-ha/pollux/fencing"
	"github.com/pollux-ha/pollux/internal/textfmt"
)

const (
	// lowSpace is the free space in a state directory, in bytes, below which there is an alarm.
	lowSpace = 64 << 20
	// ClockSkew is the largest tolerated difference between the clocks of members.
	ClockSkew = 3 * time.Second
)

// Hosts returns the alarms about responding members. Every member raises the same ones.
func Hosts(hosts map[string]peers.HostInfo) (all []alarms.Alarm) {
	current, right := versionReference(hosts), clockReference(hosts)
	for _, name := range slices.Sorted(maps.Keys(hosts)) {
		h := hosts[name]
		if h.FreeBytes != nil && *h.FreeBytes < lowSpace {
			all = append(all, raise(alarms.Alarm{Code: alarms.StateSpaceLow, Host: name}, fmt.Sprintf("%s has only %d MiB left for %s", name, *h.FreeBytes>>20, h.StateDir),
				"when it is full, no change can be made and guests with disks there wait for space"))
		}
		if ahead := h.ClockOffset - hosts[right].ClockOffset; ahead.Abs() > ClockSkew {
			way := "ahead of"
			if ahead < 0 {
				way = "behind"
			}
			all = append(all, raise(alarms.Alarm{Code: alarms.ClockDiffers, Host: name}, fmt.Sprintf("the clock of %s is %v %s that of %s", name, ahead.Abs().Round(time.Second), way, right),
				"synchronize both with the same NTP servers"))
		}
		if version := hosts[current].Version; h.Version != version {
			all = append(all, raise(alarms.Alarm{Code: alarms.VersionsDiffer, Host: name}, fmt.Sprintf("%s runs version %s, %s runs %s", name, h.Version, current, version), "finish the upgrade"))
		}
		for _, t := range h.Problems {
			all = append(all, raise(alarms.Alarm{Code: t.Code, Host: name, Subject: t.Subject}, name+": "+t.Text, ""))
		}
	}
	return all
}

// versionReference returns a member that runs the most common version. A tie goes to the version that sorts last, so
// that all members agree.
func versionReference(hosts map[string]peers.HostInfo) (member string) {
	run := map[string]int{}
	for _, h := range hosts {
		run[h.Version]++
	}
	for _, name := range slices.Sorted(maps.Keys(hosts)) {
		v, best := hosts[name].Version, hosts[member].Version
		if member == "" || cmp.Or(cmp.Compare(run[v], run[best]), cmp.Compare(v, best)) > 0 {
			member = name
		}
	}
	return member
}

// clockReference returns the member with the median clock. With only two clocks it is unknown which is right.
func clockReference(hosts map[string]peers.HostInfo) string {
	names := slices.SortedFunc(maps.Keys(hosts), func(a, b string) int {
		return cmp.Or(cmp.Compare(hosts[a].ClockOffset, hosts[b].ClockOffset), cmp.Compare(a, b))
	})
	if len(names) == 0 {
		return ""
	}
	return names[(len(names)-1)/2]
}

// networks raises alarms for guest networks that a host has lost or that have a warning.
func networks(hosts map[string]peers.HostInfo) (all []alarms.Alarm) {
	for host, info := range hosts {
		for name, n := range info.Networks {
			if n.State == fencing.Lost {
				a := raise(alarms.Alarm{Code: alarms.NetLost, Host: host, Subject: name}, fmt.Sprintf("%s has lost the network %s of its guests (%s: %s)", host, name, n.Bridge, n.Reason),
					"repair the cable, NIC or switch")
				all = append(all, a.WithLine(a.Text))
			}
			if n.Warning != "" {
				all = append(all, raise(alarms.Alarm{Code: alarms.NetWarning, Host: host, Subject: name}, fmt.Sprintf("the network %s of guests on %s (%s): %s", name, host, n.Bridge, n.Warning), ""))
			}
		}
	}
	return all
}

// links raises alarms for replication links that are faulty while another carries the streams, or that pass only small
// packets. Each link has one alarm, however many guests use it.
func links(hosts map[string]peers.HostInfo) []alarms.Alarm {
	all := map[string]alarms.Alarm{}
	add := func(code, name, to, text, remedy string) {
		a := raise(alarms.Alarm{Code: code, Host: name, Subject: to}, text, remedy)
		all[a.ID] = a
	}
	for name, host := range hosts {
		for _, p := range host.Processes {
			if p.Status == nil {
				continue
			}
			used := false
			for _, l := range p.Status.Links {
				used = used || l.Used
			}
			for _, l := range p.Status.Links {
				to, _, err := net.SplitHostPort(l.Address)
				switch {
				case !used || err != nil:
				case l.State == "down":
					add(alarms.LinkDown, name, to, fmt.Sprintf("the replication link from %s to %s is down", name, to), "guests that replicate over it no longer have a redundant path")
				case l.State != "good":
					add(alarms.LinkBad, name, to, fmt.Sprintf("the replication link from %s to %s is %s: %s", name, to, l.State, l.Detail), "")
				}
			}
		}
	}
	return slices.Collect(maps.Values(all))
}

// quarantined raises an alarm for each quarantined host.
func quarantined(out []raftstate.Quarantine) (all []alarms.Alarm) {
	for _, o := range out {
		text, remedy := eligibility.QuarantineParts(o)
		all = append(all, raise(alarms.Alarm{Code: alarms.HostQuarantined, Host: o.Host, Subject: string(o.Kind)}, text, remedy).WithSeparator("; "))
	}
	return all
}

// fences raises alarms for fence devices and watchdogs that are unusable or have failed, from each member's own report.
func fences(hosts map[string]peers.HostInfo) (all []alarms.Alarm) {
	type fencing struct {
		hostinfo.FenceReport
		by string
	}
	bad := map[string]fencing{} // the latest failure per host; several members may have tried
	for _, name := range slices.Sorted(maps.Keys(hosts)) {
		f := hosts[name].Fencing
		if f == nil {
			continue
		}
		for _, r := range f.Reports {
			if r.Bad() && !r.Time.Before(bad[r.Host].Time) {
				bad[r.Host] = fencing{r, name}
			}
		}
		for _, d := range f.Devices {
			if d.Error != "" {
				a := raise(alarms.Alarm{Code: alarms.FenceSilent, Host: d.Host, Subject: name, Detail: d.Error},
					fmt.Sprintf("the fence device of %s is not responding to %s", d.Host, name), fmt.Sprintf("run `pollux fence test %s` on %s", textfmt.Shell(d.Host), name)).WithFirstSeen(d.Since)
				all = append(all, a.WithLine(a.Text+": "+alarms.DetailPlaceholder+"; "+a.Remedy))
			}
		}
		if f.Watchdog.Error != "" {
			all = append(all, raise(alarms.Alarm{Code: alarms.WatchdogFailed, Host: name}, name+" can't use its watchdog: "+f.Watchdog.Error, ""))
		}
	}
	for _, host := range slices.Sorted(maps.Keys(bad)) {
		r := bad[host]
		until := fmt.Sprintf("until `pollux fence test %s` succeeds on %s", textfmt.Shell(r.Host), r.by)
		a := raise(alarms.Alarm{Code: alarms.FenceFailed, Host: r.Host, Guest: r.Guest, Since: r.Time, Detail: r.Detail},
			"fencing of "+r.Host+" "+r.Stage, "check whether it is off. The alarm stays "+until)
		all = append(all, a.WithLine(a.Text+": "+alarms.DetailPlaceholder+" ("+until+")"))
	}
	return all
}

// hostsInMaintenance raises a reminder for each host in maintenance.
func hostsInMaintenance(hosts []maintenance.Host) (all []alarms.Alarm) {
	for _, m := range hosts {
		text, remedy := m.TextAndRemedy()
		all = append(all, raise(alarms.Alarm{Code: alarms.HostInMaintenance, Host: m.Name, Since: time.Unix(m.SinceUnix, 0).UTC()}, text, remedy).WithSeparator("; "))
	}
	return all
}
