package readiness

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/pollux-ha/pollux/cluster/alarms"
	"github.com/pollux-ha/pollux/cluster/failover/switchover"
	"github.com/pollux-ha/pollux/cluster/health"
	"github.com/pollux-ha/pollux/cluster/ipc"
	"github.com/pollux-ha/pollux/cluster/placement/eligibility"
	"github.com/pollux-ha/pollux/cluster/raftstate"
	"github.com/pollux-ha/pollux/internal/textfmt"
)

// Facts are a snapshot of what one member knows about its cluster.
type Facts struct {
	Members []Member
	Guests  []GuestFacts
	Alarms  []alarms.Alarm

	closed        map[place]bool // hosts that get no new replica, for one guest or for all
	inMaintenance []string       // hosts that may be switched off at any time
}

// place is a host for one guest, or for all guests if guest is empty.
type place struct{ host, guest string }

// Member is a cluster member.
type Member struct {
	Name       string
	Host       bool // it runs guests
	Voter      bool
	Responding bool
	// Reprotected are the guests for which placement finds a new replica if this host is lost.
	Reprotected []string
}

// GuestFacts is the state of one guest.
type GuestFacts struct {
	Guest  raftstate.Assignment
	Health health.Health
	// Progress is that of the replica's synchronization, or nil if there is none.
	Progress *SyncProgress
	// AtShutdown is its host's forecast for a mirrored guest, or zero.
	AtShutdown switchover.Forecast
}

// SyncProgress is how much a replica has received in the elapsed time. Total grows while the guest writes.
type SyncProgress struct {
	Done, Total uint64 // bytes
	Elapsed     time.Duration
	Sync        *ipc.Sync // holds the primary's own forecast; may be nil before level 5
}

// percent returns the progress. It stays at most 99 until the guest is protected.
func (f *SyncProgress) percent() float64 {
	if f.Total == 0 {
		return 0
	}
	return min(99, float64(f.Done)/float64(f.Total)*100)
}

// left estimates the remaining time from the rate so far. The result is false if there is no estimate yet.
func (f *SyncProgress) left() (time.Duration, bool) {
	if f.Sync != nil {
		return time.Duration(f.Sync.SecondsLeft) * time.Second, f.Sync.SecondsLeft > 0
	}
	if f.Done == 0 || f.Elapsed < time.Second || f.Total < f.Done {
		return 0, false
	}
	return time.Duration(float64(f.Elapsed) * float64(f.Total-f.Done) / float64(f.Done)).Round(time.Second), true
}

// runs reports whether the guest is running or about to.
func (g *GuestFacts) runs() bool {
	return !health.IsInactive(g.Health.State) && !health.IsDown(g.Health.State)
}

// down reports whether the guest should run and does not.
func (g *GuestFacts) down() bool {
	return health.IsDown(g.Health.State) && g.Guest.Desired == raftstate.DesiredRunning
}

// lacksOnlyNetwork reports whether a failover or host shutdown would move the guest, but to a host that may lack one of
// its networks.
func (g *GuestFacts) lacksOnlyNetwork() bool {
	return g.Health.State == health.Unprotected && len(g.Health.Reasons) > 0 && !slices.ContainsFunc(g.Health.Reasons, func(r health.Reason) bool {
		return r.Code != health.VLANMissing && r.Code != health.NetworkLost && r.Code != health.NICSilent
	})
}

// waits reports whether the guest is not running, and is waiting for a host to start it.
func (g *GuestFacts) waits() bool { return g.down() || g.Health.State == health.Starting }

// ShouldSurvive reports whether a guest is meant to keep running whatever fails. A trial is not: it loses protection on
// purpose.
func ShouldSurvive(a *raftstate.Assignment) bool {
	return a.Desired == raftstate.DesiredRunning && !a.IsTrial()
}

// IsAlone reports whether a guest has no second host.
func IsAlone(a *raftstate.Assignment) bool { return len(a.Spec.Hosts) < 2 }

// IsAtRisk reports whether a guest should run, and either does not or would not survive the loss of its host.
// Cluster.AtRisk also has guests that need more than their replica to continue.
func IsAtRisk(a *raftstate.Assignment, state string) bool {
	return ShouldSurvive(a) && !health.AsConfigured(a, state)
}

// Evaluate returns the readiness of all guests and members.
func Evaluate(f Facts) Cluster {
	c := Cluster{Guests: []Guest{}, AtRisk: []string{}, Hosts: []Host{}, Losses: []Loss{}}
	weak := f.cautions()
	f.closed = map[place]bool{}
	for _, a := range f.Alarms {
		if slices.Contains(closingAlarms, a.Code) {
			f.closed[place{a.Host, a.Guest}] = true
		}
		if a.Code == alarms.HostInMaintenance {
			f.inMaintenance = append(f.inMaintenance, a.Host)
		}
	}
	for i := range f.Guests {
		g := &f.Guests[i]
		o := f.guest(g)
		if g.runs() {
			for _, p := range g.Guest.ProcessIDs() {
				o.Cautions = append(o.Cautions, weak[p.Host]...)
			}
		}
		c.Guests = append(c.Guests, o)
	}
	on := f.byHost()
	for _, m := range f.Members {
		if m.Host {
			c.Hosts = append(c.Hosts, f.host(m, on[m.Name]))
		}
		c.Losses = append(c.Losses, f.loss(m, on[m.Name]))
	}
	c.AtRisk = f.atRisk(c.Losses)
	c.Safe = len(c.AtRisk) == 0 && !slices.ContainsFunc(c.Losses, func(l Loss) bool { return !l.Harmless })
	c.Sentence = f.sentence(c)
	return c
}

// atRisk returns the guests that don't run as they should, and those that some loss would stop.
func (f *Facts) atRisk(losses []Loss) []string {
	lost := map[string]bool{}
	for _, l := range losses {
		for _, name := range l.Guests {
			lost[name] = true
		}
	}
	all := []string{}
	for i := range f.Guests {
		if g := &f.Guests[i]; lost[g.Guest.Guest] || IsAtRisk(&g.Guest, g.Health.Reported().State) || ShouldSurvive(&g.Guest) && g.Health.Unreachable != nil {
			all = append(all, g.Guest.Guest)
		}
	}
	return all
}

func (f *Facts) anyRuns() bool {
	return slices.ContainsFunc(f.Guests, func(g GuestFacts) bool { return g.runs() })
}

// byHost returns, for each host, the guests that run or have their replica there, and those that should run and have
// their newest disks there.
func (f *Facts) byHost() map[string][]*GuestFacts {
	on := map[string][]*GuestFacts{}
	for i := range f.Guests {
		g := &f.Guests[i]
		if g.waits() {
			if disk := g.Guest.CurrentDisk.Host; disk != "" {
				on[disk] = append(on[disk], g)
			}
			continue
		}
		if !g.runs() {
			continue
		}
		for _, p := range g.Guest.ProcessIDs() {
			if !p.IsZero() {
				on[p.Host] = append(on[p.Host], g)
			}
		}
	}
	return on
}

// cautionAlarms are the host alarms that affect a failover from or to that host, although none makes it fail.
var cautionAlarms = []string{
	alarms.VersionsDiffer, alarms.ClockDiffers, alarms.CertificateExpiring, alarms.FenceFailed, alarms.FenceSilent, alarms.WatchdogFailed, alarms.StateSpaceLow, alarms.SpaceLow,
	alarms.MemoryLow, alarms.FileDescriptorsLow, alarms.DiskSlow, alarms.LinkDown, alarms.LinkBad, alarms.PathMTU, alarms.NetLost, alarms.NetWarning, alarms.HostQuarantined, alarms.EventLogStopped,
}

// closingAlarms are the alarms of a host that gets no new replica.
var closingAlarms = []string{alarms.HostQuarantined, alarms.HostInMaintenance, alarms.HostShuttingDown, alarms.HostIncompatible, alarms.MemoryUnsafe}

// hasAnother reports whether a guest would get a new replica on another of its hosts after losing its replica or its
// primary.
func (f *Facts) hasAnother(g *GuestFacts) bool {
	a := &g.Guest
	return slices.ContainsFunc(f.Members, func(m Member) bool {
		return m.Host && m.Responding && m.Name != a.Primary.Host && m.Name != a.Replica.Host && slices.Contains(a.Spec.Hosts, m.Name) &&
			!f.closed[place{m.Name, ""}] && !f.closed[place{m.Name, a.Guest}]
	})
}

// meanwhile returns a sentence about how long a condition holds for the guests that have lost host m.
func (f *Facts) meanwhile(m Member, on []*GuestFacts, are, is string) string {
	var lack []string
	others := 0
	for _, g := range on {
		switch {
		case g.waits(), IsAlone(&g.Guest), !ShouldSurvive(&g.Guest):
		case slices.Contains(m.Reprotected, g.Guest.Guest), f.hasAnother(g):
			others++
		default:
			lack = append(lack, g.Guest.Guest)
		}
	}
	switch {
	case others == 0:
		return fmt.Sprintf(" Until it is back they %s.", are)
	case len(lack) == 0:
		return fmt.Sprintf(" Until they have a replica on another host they %s.", are)
	case len(lack) == 1:
		are = is
	}
	return fmt.Sprintf(" Until it is back %s %s, and the others until they have a replica on another host.", lower(count(len(lack), lack[0])), are)
}

func (f *Facts) cautions() map[string][]health.Reason {
	all := map[string][]health.Reason{}
	for _, a := range f.Alarms {
		if a.Host != "" && a.Guest == "" && slices.Contains(cautionAlarms, a.Code) {
			all[a.Host] = append(all[a.Host], health.Reason{Code: a.Code, Host: a.Host, Text: a.Text, Remedy: a.Remedy, Since: ipc.At(a.Since)})
		}
	}
	return all
}

func (f *Facts) guest(g *GuestFacts) Guest {
	h := g.Health.Reported()
	o := Guest{Name: g.Guest.Guest, State: h.State, Ready: h.State == health.Protected, Reasons: h.Against}
	if g.Progress != nil && h.State == health.Syncing {
		percent := g.Progress.percent()
		text := fmt.Sprintf("the replica is synchronizing: %.0f %% done", percent)
		o.Percent = &percent
		if left, known := g.Progress.left(); known {
			seconds := left.Seconds()
			o.SecondsLeft = &seconds
			text += fmt.Sprintf(", %v remaining", left)
		}
		o.Reasons = append([]health.Reason{{Code: ReplicaSyncing, Text: text}}, o.Reasons...)
	}
	switch {
	case h.State == health.Crashed:
		o.Sentence = "Its operating system is down."
	case o.Ready:
		o.Sentence = fmt.Sprintf("%s takes over if %s is lost.", g.Guest.Replica.Host, g.Guest.Primary.Host)
	case g.Health.State == health.Mirrored:
		o.Restarts, o.Sentence = true, fmt.Sprintf("Mirrored: %s.", health.MirrorPromise(g.Guest.Primary.Host, g.Guest.Replica.Host))
	case health.IsInactive(g.Health.State):
		o.Sentence = fmt.Sprintf("It is %s.", g.Health.State)
	case g.down():
		o.Sentence = "It is down."
	case g.Health.State == health.Starting, g.Guest.Primary.Host == "":
		o.Sentence = "It has not started yet."
	case g.lacksOnlyNetwork():
		o.Sentence = fmt.Sprintf("It fails over to %s if %s is lost, but may be unreachable there.", g.Guest.Replica.Host, g.Guest.Primary.Host)
	case IsAlone(&g.Guest):
		o.Sentence = fmt.Sprintf("Its only host is %s.", strings.Join(g.Guest.Spec.Hosts, ""))
	default:
		o.Sentence = fmt.Sprintf("It would not survive the loss of %s.", g.Guest.Primary.Host)
	}
	return o
}

// votes returns the voters' votes without one member.
func (f *Facts) votes(without string) eligibility.Votes {
	var all eligibility.Votes
	for _, m := range f.Members {
		if m.Voter {
			all = append(all, eligibility.Vote{Name: m.Name, Responding: m.Responding})
		}
	}
	return all.Without(without)
}

func (f *Facts) majority(without ...string) bool {
	votes := f.votes("")
	for _, name := range without {
		votes = votes.Without(name)
	}
	return votes.HasQuorum()
}

// otherInMaintenance returns the hosts in maintenance, unless m is one: its turn has been checked.
func (f *Facts) otherInMaintenance(m Member) []string {
	if slices.Contains(f.inMaintenance, m.Name) {
		return nil
	}
	return slices.Clip(f.inMaintenance)
}

// spare reports whether one more voter may be lost after the given member. A standby member takes over the vote of one
// that stays away.
func (f *Facts) spare(without string) bool {
	spare, now := f.votes(without).Spare(), f.votes("").Spare()
	if spare < now && slices.ContainsFunc(f.Members, func(m Member) bool { return !m.Voter && m.Responding }) {
		spare++
	}
	return spare > 0
}

// loss evaluates the sudden loss of a member. Guests that run there need a replica that may take over, and those with
// their replica there need a quorum to go solo.
func (f *Facts) loss(m Member, on []*GuestFacts) Loss {
	l := Loss{Member: m.Name}
	decides := f.majority(m.Name)
	counted, degraded := 0, false
	var wait []string // guests that can't start without it
	for _, g := range on {
		if g.waits() {
			wait = append(wait, g.Guest.Guest)
			continue
		}
		primary := g.Guest.Primary.Host == m.Name
		if primary && IsAlone(&g.Guest) {
			l.Alone = append(l.Alone, g.Guest.Guest)
		}
		if !ShouldSurvive(&g.Guest) {
			continue
		}
		counted++
		if primary && g.Health.State == health.Mirrored {
			l.Restarts, degraded = append(l.Restarts, g.Guest.Guest), degraded || g.Guest.Degraded()
		}
		if primary && !health.CanFailOver(g.Health.State) || !primary && g.Guest.Mode == raftstate.Protected && !decides {
			l.Guests = append(l.Guests, g.Guest.Guest)
		}
	}
	l.Harmless = len(l.Guests) == 0 && !degraded && (decides || !f.majority(""))
	switch {
	case len(l.Guests) > 0:
		l.Sentence = fmt.Sprintf("%s would not survive the loss of %s.", count(len(l.Guests), l.Guests[0]), m.Name)
	case len(l.Restarts) > 0:
		l.Sentence = fmt.Sprintf("%s would restart after the loss of %s; all other running guests continue.", count(len(l.Restarts), l.Restarts[0]), m.Name)
	case !l.Harmless:
		l.Sentence = fmt.Sprintf("Without %s there is no quorum: guests keep running, but can't fail over.", m.Name)
	case !m.Responding && f.lacksProtectionFrom(m):
		l.Sentence = fmt.Sprintf("%s is not responding. Until it is back, guests are unprotected.", m.Name)
	case !m.Responding:
		l.Sentence = fmt.Sprintf("%s is not responding. No running guest needs it.", m.Name)
	case len(wait) > 0:
		l.Sentence = fmt.Sprintf("All running guests survive the loss of %s. %s can't start without it.", m.Name, count(len(wait), wait[0]))
	case !f.anyRuns():
		l.Sentence = fmt.Sprintf("No guest needs %s.", m.Name)
	default:
		l.Sentence = fmt.Sprintf("All guests survive the loss of %s.", m.Name)
	}
	const another = "would not survive another failure"
	switch {
	case !l.Harmless || !m.Responding:
	case !f.spare(m.Name) && f.anyRuns():
		l.Sentence += " Until it is back they " + another + "."
	case counted > 0:
		l.Sentence += f.meanwhile(m, on, another, another)
	}
	return l
}

// lacksProtectionFrom reports whether a guest lacks protection that m would provide, by a replica or by its vote.
func (f *Facts) lacksProtectionFrom(m Member) bool {
	return slices.ContainsFunc(f.Guests, func(g GuestFacts) bool {
		return ShouldSurvive(&g.Guest) && g.runs() && !IsAlone(&g.Guest) && !health.CanFailOver(g.Health.State) && (m.Voter || slices.Contains(g.Guest.Spec.Hosts, m.Name))
	})
}

// host evaluates an orderly shutdown of a host, in which its guests move first.
func (f *Facts) host(m Member, on []*GuestFacts) Host {
	h := Host{Name: m.Name}
	var left []string       // guests that would lose their replica
	var largest *GuestFacts // of the mirrored guests
	for _, g := range on {
		a := g.Guest
		switch {
		case g.waits():
			h.Reasons = append(h.Reasons, health.Reason{
				Code: GuestStays, Host: m.Name, Text: fmt.Sprintf("guest %s is down, and its newest disks are there", a.Guest),
				Remedy: fmt.Sprintf("`pollux guest show %s` shows the cause", textfmt.Shell(a.Guest)),
			})
		case a.Primary.Host != m.Name:
			left = append(left, a.Guest)
		case slices.Contains(f.inMaintenance, a.Replica.Host):
			h.Reasons = append(h.Reasons, health.Reason{
				Code: GuestStays, Host: m.Name, Text: fmt.Sprintf("guest %s runs there, and its other host %s is in maintenance", a.Guest, a.Replica.Host),
				Remedy: fmt.Sprintf("end the maintenance of %s first", a.Replica.Host),
			})
		case health.CanFailOver(g.Health.State):
			h.Moves = append(h.Moves, a.Guest)
			if g.Health.State == health.Mirrored {
				if h.Restarts = append(h.Restarts, a.Guest); largest == nil || g.AtShutdown.Bytes > largest.AtShutdown.Bytes {
					largest = g
				}
			}
		case g.lacksOnlyNetwork():
			r := g.Health.Reasons[0]
			r.Text = fmt.Sprintf("guest %s would move to %s, and may be unreachable there: %s", a.Guest, a.Replica.Host, r.Text)
			h.Reasons = append(h.Reasons, health.Reason{Code: GuestStays, Host: m.Name, Text: r.Text, Remedy: r.Remedy})
		case IsAlone(&a):
			h.Reasons = append(h.Reasons, health.Reason{
				Code: GuestAlone, Host: m.Name, Text: fmt.Sprintf("guest %s runs there and has no second host: it would stop", a.Guest), Remedy: "stop it first, or give it a second host",
			})
		default:
			h.Reasons = append(h.Reasons, health.Reason{
				Code: GuestStays, Host: m.Name, Text: fmt.Sprintf("guest %s runs there and can't move", a.Guest), Remedy: "wait until its replica is ready, or stop it first",
			})
		}
	}
	if m.Voter && f.majority("") && !f.majority(m.Name) {
		h.Reasons = append(h.Reasons, health.Reason{
			Code: health.NoMajority, Host: m.Name, Text: fmt.Sprintf("without %s there would be no quorum", m.Name), Remedy: "bring the missing voters back first, or add a witness",
		})
	} else if away := f.otherInMaintenance(m); len(away) > 0 && m.Voter && f.majority("") && !f.majority(append(away, m.Name)...) {
		h.Reasons = append(h.Reasons, health.Reason{
			Code: health.NoMajority, Host: m.Name, Text: fmt.Sprintf("without %s there would be no quorum once %s is off for its maintenance", m.Name, textfmt.Some(away, 3)),
			Remedy: "end that maintenance first",
		})
	}
	if !m.Responding {
		h.Reasons = append(h.Reasons, health.Reason{
			Code: health.HostSilent, Host: m.Name, Text: m.Name + " is not responding, but may still be running guests", Remedy: "check the host directly",
		})
	}
	h.MayEnd = len(h.Reasons) == 0
	switch {
	case !m.Responding:
		h.Sentence = fmt.Sprintf("%s is not responding.", m.Name)
	case !h.MayEnd:
		h.Sentence = fmt.Sprintf("%s must stay on.", m.Name)
	case largest != nil:
		h.Sentence = fmt.Sprintf("%s may be switched off, but %s.", m.Name, largest.atShutdown(len(h.Restarts)))
	case len(h.Moves) > 0:
		h.Sentence = fmt.Sprintf("%s may be switched off: %s would move first.", m.Name, count(len(h.Moves), h.Moves[0]))
	case len(left) > 0:
		h.Sentence = fmt.Sprintf("%s may be switched off: it holds only replicas.", m.Name)
	default:
		h.Sentence = fmt.Sprintf("%s may be switched off: no guest runs there.", m.Name)
	}
	if h.MayEnd && len(h.Moves)+len(left) > 0 {
		h.Sentence += f.meanwhile(m, on, "are unprotected", "is unprotected")
	}
	return h
}

// atShutdown describes what a host shutdown does to g, the largest of that many mirrored guests.
func (g *GuestFacts) atShutdown(of int) string {
	who, mirror := "guest "+g.Guest.Guest, g.Guest.Replica.Host
	if of > 1 {
		who += fmt.Sprintf(", the largest of %d mirrored guests,", of)
	}
	if g.AtShutdown.Within == 0 { // before level 5
		return who + " would restart on " + mirror + " unless its memory is copied in time"
	}
	return who + " " + g.AtShutdown.Text(mirror)
}

// sentence summarizes the most important finding: what is not running, else what the next loss would stop, else that
// all is well.
func (f *Facts) sentence(c Cluster) string {
	var down, unreachable, unknown, starting, alone, lossy, degraded, runs []string
	var mirrored []*raftstate.Assignment
	risk := map[string]bool{}
	for _, name := range c.AtRisk {
		risk[name] = true
	}
	for i := range f.Guests {
		g := &f.Guests[i]
		name := g.Guest.Guest
		switch {
		case !ShouldSurvive(&g.Guest):
		case g.Health.State == health.Unknown:
			unknown = append(unknown, name)
		case g.down(), g.Health.Crash != nil:
			down = append(down, name)
		case g.Health.Unreachable != nil:
			unreachable = append(unreachable, name)
		case g.Health.State == health.Starting:
			starting = append(starting, name)
		default:
			runs = append(runs, name)
			switch isMirrored := g.Health.State == health.Mirrored; {
			case IsAlone(&g.Guest):
				alone = append(alone, name)
			case isMirrored && g.Guest.Degraded():
				degraded = append(degraded, name)
			case risk[name]:
				lossy = append(lossy, name)
			case isMirrored:
				mirrored = append(mirrored, &g.Guest)
			}
		}
	}
	switch {
	case len(f.Guests) == 0:
		return "There are no guests yet."
	case len(down) > 0:
		return fmt.Sprintf("%s %s down.", count(len(down), down[0]), plural(len(down), "is", "are"))
	case len(unreachable) > 0:
		return fmt.Sprintf("%s %s lost a network.", count(len(unreachable), unreachable[0]), plural(len(unreachable), "has", "have"))
	case len(unknown) > 0:
		return fmt.Sprintf("Whether %s %s is unknown to this member: no quorum.", lower(count(len(unknown), unknown[0])), plural(len(unknown), "runs", "run"))
	case len(starting) > 0:
		return fmt.Sprintf("%s %s not started yet.", count(len(starting), starting[0]), plural(len(starting), "has", "have"))
	case len(lossy) > 0 && len(alone) > 0:
		return fmt.Sprintf("%s would not survive the loss of %s, and %s %s no second host.",
			count(len(lossy), lossy[0]), f.criticalMember(c.Losses, lossy), lower(count(len(alone), alone[0])), plural(len(alone), "has", "have"))
	case len(lossy) > 0:
		return fmt.Sprintf("%s would not survive the loss of %s.", count(len(lossy), lossy[0]), f.criticalMember(c.Losses, lossy))
	case len(degraded) > 0:
		return fmt.Sprintf("%s %s only mirrored for now, and would restart after the loss of a host.", count(len(degraded), degraded[0]), plural(len(degraded), "is", "are"))
	case len(alone) > 0:
		return fmt.Sprintf("%s %s no second host.", count(len(alone), alone[0]), plural(len(alone), "has", "have"))
	case len(runs) == 0:
		return "No guest is running."
	}
	well := fmt.Sprintf("All %d guests are protected", len(runs))
	switch {
	case len(mirrored) > 0:
		well = withMirrored(len(runs)-len(mirrored), mirrored)
	case len(runs) == 1:
		well = fmt.Sprintf("Guest %s is protected", runs[0])
	case len(runs) < len(f.Guests):
		well = fmt.Sprintf("All %d running guests are protected", len(runs))
	}
	if !c.Safe {
		well += ", but losing one more voter would lose quorum"
	}
	return well + "."
}

// withMirrored sums up healthy guests of which at least one is mirrored.
func withMirrored(protected int, mirrored []*raftstate.Assignment) string {
	text := fmt.Sprintf("%d guests are mirrored: they restart if their host is lost", len(mirrored))
	if a := mirrored[0]; len(mirrored) == 1 {
		text = fmt.Sprintf("Guest %s is mirrored: %s", a.Guest, health.MirrorPromise(a.Primary.Host, a.Replica.Host))
	}
	if protected == 0 {
		return text
	}
	return fmt.Sprintf("%s %s protected, and %s", textfmt.Count(protected, "guest"), plural(protected, "is", "are"), lower(text))
}

// criticalMember names the member whose loss the guests would not survive, or returns "a host" unless there is exactly
// one.
func (f *Facts) criticalMember(losses []Loss, guests []string) string {
	lost := map[string]bool{}
	for _, g := range guests {
		lost[g] = true
	}
	member := ""
	for _, l := range losses {
		if !slices.ContainsFunc(l.Guests, func(g string) bool { return lost[g] }) {
			continue
		}
		if member != "" {
			return "a host"
		}
		member = l.Member
	}
	if member == "" {
		return "a host"
	}
	return f.kind(member)
}

func (f *Facts) kind(member string) string {
	for _, m := range f.Members {
		if m.Name == member && !m.Host {
			return "witness " + member
		}
	}
	return "host " + member
}

// count names a single guest, or counts several.
func count(n int, name string) string {
	if n == 1 {
		return "Guest " + name
	}
	return fmt.Sprintf("%d guests", n)
}

// plural selects the singular or plural form for n.
func plural(n int, single, several string) string {
	if n == 1 {
		return single
	}
	return several
}

func lower(s string) string { return strings.ToLower(s[:1]) + s[1:] }
