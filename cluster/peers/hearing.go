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

// hearing is what the members have said last. By it a daemon that restarts, or an answer that is slow, is no loss: a member counts as
// silent once it has not answered for Timeouts.Standby, which is when a voter loses its vote.
type hearing struct {
	mu      sync.Mutex
	words   map[string]word      // the whole ones, by member
	parts   map[stream]*word     // those that are about some guests
	last    map[string]time.Time // of either kind, by member
	failed  map[string]time.Time // when the last question to a member was put that it has not answered
	changes map[string]change
	missed  map[stream]missed
}

// stream is a guest and one of its hosts.
type stream struct{ guest, host string }

// missed is why there was none, and when that was heard last. It counts for missedFor times as long as it took to count.
type missed struct {
	why string
	at  time.Time
}

const missedFor = 6

type word struct {
	info  HostInfo
	asked time.Time // it may have said this as early as then
	// processes are those in info, by guest.
	processes map[string][]health.Process
}

func sorted(all []ProcessInfo) map[string][]health.Process {
	guests := map[string][]health.Process{}
	for _, p := range all {
		guests[p.Guest] = append(guests[p.Guest], health.Process{ProcessID: p.ProcessID, Status: p.Status, Mirrors: p.Mirrors})
	}
	return guests
}

// change is the last change of a guest's term, as this member has heard of it.
type change struct {
	term raftstate.Term
	at   time.Time
	runs bool
}

func newHearing() *hearing {
	return &hearing{
		words: map[string]word{}, parts: map[stream]*word{}, last: map[string]time.Time{}, failed: map[string]time.Time{},
		changes: map[string]change{}, missed: map[stream]missed{},
	}
}

func (h *hearing) heard(info HostInfo, asked time.Time) {
	w := word{info, asked, sorted(info.Processes)}
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.words[info.Name].asked.Before(asked) {
		h.words[info.Name] = w
	}
	keepLater(h.last, info.Name, asked)
}

// heardOf takes a word that tells of some guests, and nothing of the others.
func (h *hearing) heardOf(info HostInfo, guests []string, asked time.Time) {
	w := &word{info, asked, sorted(info.Processes)}
	h.mu.Lock()
	defer h.mu.Unlock()
	for _, guest := range guests {
		if h.of(guest, info.Name).asked.Before(asked) {
			h.parts[stream{guest, info.Name}] = w
		}
	}
	keepLater(h.last, info.Name, asked)
}

// unheard notes a question that a member has not answered, and returns when the one before it was put.
func (h *hearing) unheard(member string, asked time.Time) (before time.Time) {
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

// of is the last word of a member that tells of a guest. The lock is held.
func (h *hearing) of(guest, member string) word {
	w := h.words[member]
	if part := h.parts[stream{guest, member}]; part != nil && part.asked.After(w.asked) {
		return *part
	}
	return w
}

func (h *hearing) whole(member string) word {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.words[member]
}

// forget drops what was said before a time, except for when that was.
func (h *hearing) forget(before time.Time) {
	h.mu.Lock()
	defer h.mu.Unlock()
	maps.DeleteFunc(h.parts, func(_ stream, w *word) bool { return w.asked.Before(before) })
	for name, w := range h.words {
		if w.asked.Before(before) {
			h.words[name] = word{asked: w.asked}
		}
	}
}

// since says whether a member was asked after a time, and has answered: of these guests, if any are named.
func (h *hearing) since(member string, at time.Time, guests ...string) bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.last[member].After(at) && !slices.ContainsFunc(guests, func(guest string) bool { return !h.of(guest, member).asked.After(at) })
}

// answers says whether a member has answered the last question that is settled.
func (h *hearing) answers(member string) bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.last[member].After(h.failed[member])
}

// fails says whether a member has failed to answer the last question that is settled, and was asked it after a time.
func (h *hearing) fails(member string, since time.Time) bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.failed[member].After(since) && !h.last[member].After(h.failed[member])
}

// lost says whether a member was asked since a time, and has not answered in all of it.
func (h *hearing) lost(member string, since time.Time) bool {
	return h.fails(member, since) && !h.since(member, since)
}

func (h *hearing) changed(a raftstate.Assignment, exists bool, now time.Time) {
	h.mu.Lock()
	defer h.mu.Unlock()
	c, known := h.changes[a.Guest]
	switch {
	case !exists:
		delete(h.changes, a.Guest)
		maps.DeleteFunc(h.missed, func(s stream, _ missed) bool { return s.guest == a.Guest })
	case !known || c.term != a.Term:
		h.changes[a.Guest] = change{a.Term, now, a.Runs()}
	}
}

// anyRuns says whether some guest is meant to have processes.
func (h *hearing) anyRuns() bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	for _, c := range h.changes {
		if c.runs {
			return true
		}
	}
	return false
}

// hosts are those of a guest and the voters, as far as they have answered since a time, with what they said of the guest.
func (h *hearing) hosts(a raftstate.Assignment, voters []string, since time.Time) map[string]health.Host {
	h.mu.Lock()
	defer h.mu.Unlock()
	all := map[string]health.Host{}
	for _, name := range voters {
		if !h.last[name].Before(since) {
			all[name] = health.Host{LogFull: h.of(a.Guest, name).info.LogFull}
		}
	}
	for _, name := range concerned(&a) {
		if w := h.of(a.Guest, name); !w.asked.Before(since) {
			all[name] = health.Host{
				Note: w.info.Notes[a.Guest], NoteSince: w.info.NotesSince[a.Guest], Forced: w.info.Forced[a.Guest], Older: w.asked.Before(h.changes[a.Guest].at), LogFull: w.info.LogFull,
				Hindrances: hindrances(a, w.info.SeenFrom(h.of(a.Guest, a.Primary.Host).info, a)), Ends: w.info.Ending, Processes: w.processes[a.Guest], Inconsistent: w.info.Inconsistent[a.Guest],
				Missing: w.info.Missing[a.Guest],
			}
		} else if !h.last[name].Before(since) {
			all[name] = health.Host{Older: true} // it has told of other guests
		}
	}
	return all
}

// concerned are the hosts whose words decide how a guest is.
func concerned(a *raftstate.Assignment) []string {
	hosts := slices.Clip(a.Spec.Hosts)
	for _, name := range append(a.Suspended.ImageHosts(), a.Primary.Host, a.Replica.Host, a.CurrentDisk.Host) {
		if name != "" && !slices.Contains(hosts, name) {
			hosts = append(hosts, name)
		}
	}
	return hosts
}

// unable says why a host can't hold a copy of a guest, where that has been so for some time; "": it can, or is about to try again. Either the host says
// so itself, or the guest's primary does not reach it.
func (h *hearing) unable(a raftstate.Assignment, host string, patience time.Duration, now time.Time) string {
	h.mu.Lock()
	defer h.mu.Unlock()
	if why := h.of(a.Guest, host).lacks(a.Guest, patience); why != "" {
		return why
	}
	about := stream{a.Guest, host}
	if why := h.of(a.Guest, a.Primary.Host).misses(a, host, patience); why != "" {
		h.missed[about] = missed{why, now}
		return why
	}
	// A primary that calls another host tells no more of this one. The other one has some time to take the stream.
	if m := h.missed[about]; now.Sub(m.at) < missedFor*patience {
		return m.why
	}
	delete(h.missed, about)
	return ""
}

// lacks is what a host says that it lacks for a copy of a guest.
func (w word) lacks(guest string, patience time.Duration) string {
	if there := w.processes[guest]; len(there) > 0 {
		if s := there[0].Status; s != nil {
			return s.NoRoom
		}
		return ""
	}
	if note := w.info.Notes[guest]; note != "" && w.lasts(w.info.NotesSince[guest], patience) {
		return note
	}
	return ""
}

// misses is why a guest's primary has no stream to a host that it calls.
func (w word) misses(a raftstate.Assignment, host string, patience time.Duration) string {
	for _, p := range w.processes[a.Guest] {
		if p.ProcessID != a.Primary || p.Status == nil {
			continue
		}
		for _, f := range p.Status.Facts {
			if f.Kind == ipc.FactNoStream && f.Host == host && f.Text != "" && w.lasts(f.Since, patience) {
				return f.Text
			}
		}
	}
	return ""
}

// lasts says of something that the member has told that it had held for so long, by the member's own clock.
func (w word) lasts(since ipc.Moment, long time.Duration) bool {
	return !since.IsZero() && time.Unix(0, w.info.Wall).Sub(since.Time) >= long
}

// silent are the members that have not answered since a time, with when they answered last.
func (h *hearing) silent(since time.Time) map[string]ipc.Moment {
	h.mu.Lock()
	defer h.mu.Unlock()
	all := map[string]ipc.Moment{}
	for name, at := range h.last {
		if at.Before(since) {
			all[name] = ipc.At(at)
		}
	}
	return all
}

// hindrances are reasons for which a guest could not go on, or would be of no use, on a host that says this of itself. They count against
// "protected" where that is its replica's host.
func hindrances(a raftstate.Assignment, host HostInfo) (all []health.Reason) {
	if host.Ending {
		all = append(all, health.Reason{Code: health.HostEnds, Host: host.Name, Text: host.Name + " is shutting down", Remedy: "switch it on again"})
	}
	return append(all, host.CutOff(a)...)
}

// SeenFrom adds the failed tests of a guest's networks that only its primary's host knows of, as after a restart of this host's daemon.
func (host HostInfo) SeenFrom(primary HostInfo, a raftstate.Assignment) HostInfo {
	for _, nic := range a.Spec.Connected() {
		name := nic.Network()
		if n, r := host.Networks[name], primary.Networks[name].Peers[host.Name]; r.Fails() && n.Peers[primary.Name] == "" {
			n.Peers = map[string]diagnosis.Reach{primary.Name: r.Reversed()}
			host.Networks = maps.Collect(maps.All(host.Networks)) // a copy that is not nil
			host.Networks[name] = n
		}
	}
	return host
}

// CutOff says by which of its networks a guest would reach nobody on the host.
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
	for _, c := range host.Cards[a.Guest] {
		if c.Reason != "" {
			all = append(all, health.Reason{
				Code: health.CardSilent, Host: host.Name, Text: fmt.Sprintf("on %s the guest would have no connection to its network %s: %s", host.Name, c.Network, c.Reason),
			})
		}
	}
	return all
}
