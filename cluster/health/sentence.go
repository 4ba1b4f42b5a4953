package health

import (
	"slices"
	"strings"

	"github.com/pollux-ha/pollux/cluster/ipc"
	"github.com/pollux-ha/pollux/cluster/raftstate"
)

// running returns the primary's status for the guest's current term, or nil. A status from an earlier term is obsolete.
func (f *Facts) running() *ipc.Status {
	if f.reportedMode(f.Guest.Primary) == "" {
		return nil
	}
	return f.process(f.Guest.Primary).Status
}

// primaryFact returns the primary's fact of that kind, or nil.
func (f *Facts) primaryFact(kind string) *ipc.Fact { return f.running().Fact(kind) }

// causes appends to reasons what the guest's processes report about its lack of protection. It omits NoStream for a
// host that already has a more important reason: a host without the guest's kernel accepts no stream either.
func (f *Facts) causes(reasons []Reason) []Reason {
	add := func(s *ipc.Status, kinds ...string) {
		if s == nil {
			return
		}
		for _, t := range findings(s) {
			named := slices.ContainsFunc(reasons, func(r Reason) bool { return r.Host == t.Host })
			if t.cause && (len(kinds) == 0 || slices.Contains(kinds, t.Code)) && !(t.Code == NoStream && (named || f.lacks(t.Host))) {
				reasons = append(reasons, t.Reason)
			}
		}
	}
	for _, p := range f.copies() {
		add(p.Status, Unfit)
	}
	add(f.running())
	return reasons
}

// lacks reports whether a host responds, and no longer has a process of the guest.
func (f *Facts) lacks(host string) bool {
	h, answers := f.Hosts[host]
	return answers && !h.Stale && len(h.Processes) == 0
}

// copies returns the processes on the guest's other hosts, which hold its replica or are about to.
func (f *Facts) copies() (all []Process) {
	for _, name := range f.Guest.Spec.Hosts {
		if name != f.Guest.Primary.Host {
			all = append(all, f.Hosts[name].Processes...)
		}
	}
	return all
}

// blocked returns what keeps the responsible host from starting the guest. The other hosts only report that they are
// not responsible.
func (f *Facts) blocked() []Reason {
	host := Starter(f.Guest, f.answers)
	if f.primaryFact(ipc.FactAwaitsBoot) != nil {
		host = f.Guest.Primary.Host
	}
	if h := f.Hosts[host]; h.Note != "" {
		return []Reason{{Code: NotStarted, Host: host, Text: host + ": " + h.Note, Since: h.NoteSince}}
	}
	return nil
}

// activity describes what is happening to a guest that is not blocked, but not yet in its desired state.
func (f *Facts) activity(state string) string {
	a := f.Guest
	if state == Mirrored {
		return f.mirrored()
	}
	if s := f.running(); s != nil && s.Facts == nil && s.Detail != "" {
		return s.Detail // before level 2 a process may send a sentence instead of facts
	}
	switch state {
	case Solo:
		if len(a.Spec.Hosts) < 2 {
			return ""
		}
		if to := f.primaryFact(ipc.FactNoStream); to != nil && !f.lacks(to.Host) {
			return "the replica on " + to.Host + " is about to synchronize"
		}
		others := slices.DeleteFunc(slices.Clone(a.Spec.Hosts), func(h string) bool { return h == a.Primary.Host })
		return "the guest is waiting for a replica on " + strings.Join(others, " or ")
	case Syncing:
		if to := f.primaryFact(ipc.FactStream); to != nil {
			return Reason{Text: "the replica on " + to.Host + " is synchronizing", Since: to.Since}.text(false) + f.running().Sync.Pace()
		}
		return "the replica is synchronizing"
	case Switching:
		return "the guest is about to move to " + a.Replica.Host
	case Deciding:
		return "the cluster is deciding which host runs the guest"
	case Starting:
		if a.Suspended.Active() {
			return "it is about to be resumed"
		}
		if a.CurrentDisk.Host != "" && f.restart() == nil {
			return a.BootHost(f.answers) + " is about to start it"
		}
	}
	return ""
}

// detail computes Health.Detail: the reasons or the current activity, then whatever else the hosts and the guest's
// process report.
func (f *Facts) detail(h Health) string {
	if f.Guest.Halted != "" && h.State == Stopped {
		return "it " + f.Guest.Halted.Text()
	}
	if why := f.Hosts[f.Guest.Primary.Host].Forced; why != "" && f.Guest.Mode == raftstate.Stopped && f.Guest.Suspended.Term == 0 {
		return why
	}
	var all []string
	add := func(text string) {
		if text != "" && !slices.Contains(all, text) {
			all = append(all, text)
		}
	}
	for _, r := range h.Reported().Reasons {
		add(r.text(false))
	}
	if h.Unreachable != nil {
		add("the guest is unreachable: " + h.Unreachable.text(false))
	}
	add(h.activity)
	if h.Restart != nil {
		add(h.Restart.text(false))
	}
	add(f.pendingMirror())
	add(f.pendingRestart())
	for _, text := range f.savedMemory() {
		add(text)
	}
	for _, name := range f.Guest.Spec.Hosts {
		add(f.secondCopy(name))
		explained := slices.ContainsFunc(h.Reasons, func(r Reason) bool { return r.Host == name && (r.Code == NoCopy || r.Code == NotStarted) })
		if o := f.Hosts[name]; o.Note != "" && !explained && h.State != Starting && !IsInactive(h.State) {
			add(Reason{Text: name + ": " + o.Note, Since: o.NoteSince}.text(false))
		}
	}
	p := f.process(f.Guest.Primary)
	switch {
	case p == nil || p.Status == nil || f.Guest.Suspended.Active():
	case p.Status.Facts == nil:
		add(p.Status.Detail) // before level 2
	default:
		for _, text := range statusNotes(p.Status) {
			add(text)
		}
		for _, t := range findings(p.Status) {
			if !t.cause {
				add(t.text(false))
			}
		}
	}
	for _, c := range f.copies() {
		if c.Status == nil {
			continue
		}
		for _, fact := range c.Status.Facts {
			if fact.Kind == ipc.FactRequestsFailover { // a replica's other facts concern only that process
				add(describeFact(fact, c.ProcessID.Host).text(false))
			}
		}
	}
	return strings.Join(all, "; ")
}
