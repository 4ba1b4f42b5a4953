package peers

import (
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/pollux-ha/pollux/cluster/health"
	"github.com/pollux-ha/pollux/cluster/health/diagnosis"
	"github.com/pollux-ha/pollux/cluster/ipc"
	"github.com/pollux-ha/pollux/cluster/raftstate"
	"github.com/pollux-ha/pollux/fencing"
)

// reportCache holds the members' latest reports, so that a daemon restart or a slow response does not count as a loss.
// A member counts as silent once it has not responded for Timeouts.Standby, which is also when a voter loses its vote.
type reportCache struct {
	mu             sync.Mutex
	full           map[string]report     // full reports, by member
	partial        map[guestHost]*report // reports that cover only some guests
	last           map[string]time.Time  // time of the last report of either kind, by member
	failed         map[string]time.Time  // when the last unanswered request to a member was sent
	changes        map[string]change
	streamFailures map[guestHost]streamFailure
}

// guestHost is a guest and one of its hosts.
type guestHost struct{ guest, host string }

// streamFailure is why a primary had no stream to a host, and when that was last reported. It stays valid for
// streamFailureFactor times the time that it took to count.
type streamFailure struct {
	why string
	at  time.Time
}

const streamFailureFactor = 6

type report struct {
	info  HostInfo
	asked time.Time // when it was requested; the report may be that old
	// processes are those in info, by guest.
	processes map[string][]health.Process
}

func processesByGuest(all []ProcessInfo) map[string][]health.Process {
	guests := map[string][]health.Process{}
	for _, p := range all {
		guests[p.Guest] = append(guests[p.Guest], health.Process{ProcessID: p.ProcessID, Status: p.Status, Mirrors: p.Mirrors})
	}
	return guests
}

// change is the last change of a guest's term that this member has seen.
type change struct {
	term raftstate.Term
	at   time.Time
	runs bool
}

func newReportCache() *reportCache {
	return &reportCache{
		full: map[string]report{}, partial: map[guestHost]*report{}, last: map[string]time.Time{}, failed: map[string]time.Time{},
		changes: map[string]change{}, streamFailures: map[guestHost]streamFailure{},
	}
}

func (h *reportCache) store(info HostInfo, asked time.Time) {
	w := report{info, asked, processesByGuest(info.Processes)}
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.full[info.Name].asked.Before(asked) {
		h.full[info.Name] = w
	}
	keepLater(h.last, info.Name, asked)
}

// storePartial stores a report that covers only the given guests.
func (h *reportCache) storePartial(info HostInfo, guests []string, asked time.Time) {
	w := &report{info, asked, processesByGuest(info.Processes)}
	h.mu.Lock()
	defer h.mu.Unlock()
	for _, guest := range guests {
		if h.latestFor(guest, info.Name).asked.Before(asked) {
			h.partial[guestHost{guest, info.Name}] = w
		}
	}
	keepLater(h.last, info.Name, asked)
}

// recordFailure records an unanswered request, and returns when the previous unanswered one was sent.
func (h *reportCache) recordFailure(member string, asked time.Time) (before time.Time) {
	h.mu.Lock()
	defer h.mu.Unlock()
	before = h.failed[member]
	keepLater(h.failed, member, asked)
	return before
}

func keepLater(times map[string]time.Time, member string, at time.Time) {
	if times[member].Before(at) {
		times[member] = at
	}
}

// latestFor returns a member's latest report that covers a guest. The caller holds mu.
func (h *reportCache) latestFor(guest, member string) report {
	w := h.full[member]
	if part := h.partial[guestHost{guest, member}]; part != nil && part.asked.After(w.asked) {
		return *part
	}
	return w
}

func (h *reportCache) latestFull(member string) report {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.full[member]
}

// forget drops the reports from before a time, but keeps when they were received.
func (h *reportCache) forget(before time.Time) {
	h.mu.Lock()
	defer h.mu.Unlock()
	maps.DeleteFunc(h.partial, func(_ guestHost, w *report) bool { return w.asked.Before(before) })
	for name, w := range h.full {
		if w.asked.Before(before) {
			h.full[name] = report{asked: w.asked}
		}
	}
}

// respondedSince reports whether a member has answered a request sent after at, with reports on all the given guests.
func (h *reportCache) respondedSince(member string, at time.Time, guests ...string) bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.last[member].After(at) && !slices.ContainsFunc(guests, func(guest string) bool { return !h.latestFor(guest, member).asked.After(at) })
}

// responding reports whether a member answered the last completed request.
func (h *reportCache) responding(member string) bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.last[member].After(h.failed[member])
}

// failing reports whether a member failed to answer the last completed request, and that was sent after since.
func (h *reportCache) failing(member string, since time.Time) bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.failed[member].After(since) && !h.last[member].After(h.failed[member])
}

// lost reports whether a member has been queried since a time, and has not responded at all in that period.
func (h *reportCache) lost(member string, since time.Time) bool {
	return h.failing(member, since) && !h.respondedSince(member, since)
}

func (h *reportCache) changed(a raftstate.Assignment, exists bool, now time.Time) {
	h.mu.Lock()
	defer h.mu.Unlock()
	c, known := h.changes[a.Guest]
	switch {
	case !exists:
		delete(h.changes, a.Guest)
		maps.DeleteFunc(h.streamFailures, func(s guestHost, _ streamFailure) bool { return s.guest == a.Guest })
	case !known || c.term != a.Term:
		h.changes[a.Guest] = change{a.Term, now, a.Runs()}
	}
}

// anyRuns reports whether any guest should have processes.
func (h *reportCache) anyRuns() bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	for _, c := range h.changes {
		if c.runs {
			return true
		}
	}
	return false
}

// hosts returns the guest's hosts and the voters that have responded since a time, with their reports on the guest.
func (h *reportCache) hosts(a raftstate.Assignment, voters []string, since time.Time) map[string]health.Host {
	h.mu.Lock()
	defer h.mu.Unlock()
	all := map[string]health.Host{}
	for _, name := range voters {
		if !h.last[name].Before(since) {
			all[name] = health.Host{LogFull: h.latestFor(a.Guest, name).info.LogFull}
		}
	}
	for _, name := range involvedHosts(&a) {
		if w := h.latestFor(a.Guest, name); !w.asked.Before(since) {
			all[name] = health.Host{
				Note: w.info.Notes[a.Guest], NoteSince: w.info.NotesSince[a.Guest], Forced: w.info.Forced[a.Guest], Stale: w.asked.Before(h.changes[a.Guest].at), LogFull: w.info.LogFull,
				Obstacles: obstacles(a, w.info.SeenFrom(h.latestFor(a.Guest, a.Primary.Host).info, a)), ShuttingDown: w.info.ShuttingDown, Processes: w.processes[a.Guest], Inconsistent: w.info.Inconsistent[a.Guest],
				Missing: w.info.Missing[a.Guest], Imported: w.info.Imported[a.Guest],
			}
		} else if !h.last[name].Before(since) {
			all[name] = health.Host{Stale: true} // it has reported only on other guests
		}
	}
	return all
}

// involvedHosts returns the hosts whose reports determine a guest's health.
func involvedHosts(a *raftstate.Assignment) []string {
	hosts := slices.Clip(a.Spec.Hosts)
	for _, name := range append(a.Suspended.ImageHosts(), a.Primary.Host, a.Replica.Host, a.CurrentDisk.Host) {
		if name != "" && !slices.Contains(hosts, name) {
			hosts = append(hosts, name)
		}
	}
	return hosts
}

// unable returns why a host can't hold a guest's replica, if that has persisted for timeout. It returns "" if the host
// can, or is about to retry. Either the host reports the problem itself, or the guest's primary can't reach it.
func (h *reportCache) unable(a raftstate.Assignment, host string, timeout time.Duration, now time.Time) string {
	h.mu.Lock()
	defer h.mu.Unlock()
	if why := h.latestFor(a.Guest, host).replicaProblem(a.Guest, timeout); why != "" {
		return why
	}
	about := guestHost{a.Guest, host}
	if why := h.latestFor(a.Guest, a.Primary.Host).streamError(a, host, timeout); why != "" {
		h.streamFailures[about] = streamFailure{why, now}
		return why
	}
	// A primary that dials another host no longer reports on this one. Give the other host some time to accept the
	// stream.
	if m := h.streamFailures[about]; now.Sub(m.at) < streamFailureFactor*timeout {
		return m.why
	}
	delete(h.streamFailures, about)
	return ""
}

// replicaProblem returns what a host reports that it lacks for a guest's replica.
func (w report) replicaProblem(guest string, timeout time.Duration) string {
	if there := w.processes[guest]; len(there) > 0 {
		if s := there[0].Status; s != nil {
			return s.NoRoom
		}
		return ""
	}
	if note := w.info.Notes[guest]; note != "" && w.hasLasted(w.info.NotesSince[guest], timeout) {
		return note
	}
	return ""
}

// streamError returns why a guest's primary has no stream to a host that it dials.
func (w report) streamError(a raftstate.Assignment, host string, timeout time.Duration) string {
	for _, p := range w.processes[a.Guest] {
		if p.ProcessID != a.Primary || p.Status == nil {
			continue
		}
		for _, f := range p.Status.Facts {
			if f.Kind == ipc.FactNoStream && f.Host == host && f.Text != "" && w.hasLasted(f.Since, timeout) {
				return f.Text
			}
		}
	}
	return ""
}

// hasLasted reports whether a condition had held for long at the time of the report, by the member's own clock.
func (w report) hasLasted(since ipc.Timestamp, long time.Duration) bool {
	return !since.IsZero() && time.Unix(0, w.info.Wall).Sub(since.Time) >= long
}

// silent returns the members that have not responded since a time, with the time of their last response.
func (h *reportCache) silent(since time.Time) map[string]ipc.Timestamp {
	h.mu.Lock()
	defer h.mu.Unlock()
	all := map[string]ipc.Timestamp{}
	for name, at := range h.last {
		if at.Before(since) {
			all[name] = ipc.At(at)
		}
	}
	return all
}

// obstacles returns the reasons, according to a host's report, why a guest could not continue there or would be
// useless. They count against "protected" if that is its replica's host.
func obstacles(a raftstate.Assignment, host HostInfo) (all []health.Reason) {
	if host.ShuttingDown {
		all = append(all, health.Reason{Code: health.HostShuttingDown, Host: host.Name, Text: host.Name + " is shutting down", Remedy: "switch it on again"})
	}
	return append(all, host.CutOff(a)...)
}

// SeenFrom adds the failed tests of a guest's networks that only its primary's host knows of, as after a restart of
// this host's daemon.
func (host HostInfo) SeenFrom(primary HostInfo, a raftstate.Assignment) HostInfo {
	for _, nic := range a.Spec.Connected() {
		name := nic.Network()
		if n, r := host.Networks[name], primary.Networks[name].Peers[host.Name]; r.Fails() && n.Peers[primary.Name] == "" {
			n.Peers = map[string]diagnosis.Reach{primary.Name: r.Reversed()}
			host.Networks = maps.Collect(maps.All(host.Networks)) // a non-nil copy
			host.Networks[name] = n
		}
	}
	return host
}

// CutOff returns a Reason for each of a guest's networks in which it would have no connectivity on the host.
func (host HostInfo) CutOff(a raftstate.Assignment) (all []health.Reason) {
	for _, n := range a.Spec.Connected() {
		if i := host.Networks[n.Network()]; i.State == fencing.Lost {
			all = append(all, health.Reason{
				Code: health.NetworkLost, Host: host.Name, Text: fmt.Sprintf("%s has lost the guest's network %s (%s: %s)", host.Name, n.Network(), i.Bridge, i.Reason),
				Remedy: "repair the cable, NIC or switch",
			})
		} else if r, peer := i.Obstacle(a.Primary.Host); r.Fails() {
			all = append(all, health.Reason{Code: health.VLANMissing, Text: r.Text(n.Network(), host.Name, peer), Remedy: diagnosis.ReachRemedy})
		}
	}
	for _, c := range host.NICs[a.Guest] {
		if c.Reason != "" {
			all = append(all, health.Reason{
				Code: health.NICSilent, Host: host.Name, Text: fmt.Sprintf("on %s the guest would have no connection to its network %s: %s", host.Name, c.Network, c.Reason),
			})
		}
	}
	return all
}
