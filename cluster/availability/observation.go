package availability

import (
	"fmt"
	"strings"
	"time"

	"github.com/pollux-ha/pollux/cluster/health"
	"github.com/pollux-ha/pollux/cluster/raftstate"
)

// Visibility is how reliably a member can observe a guest. An Isolated observation counts only if no other member observed
// the guest.
type Visibility int

// Levels of Visibility, worst first.
const (
	// The member has no quorum, or sees the guest as down but cannot reach its host. Others may know better.
	Isolated  Visibility = 1
	Remote    Visibility = 2
	FirstHand Visibility = 3 // the member runs the guest
)

// Observation is one member's observation of a guest. It holds from At until the member's next observation of that guest, or
// until the member stops observing (see Away).
type Observation struct {
	At         time.Time  `json:"at"`
	Guest      string     `json:"guest"`
	State      string     `json:"state"`
	Code       string     `json:"code,omitempty"` // why it is not protected, as in Cause
	Host       string     `json:"host,omitempty"`
	Text       string     `json:"text,omitempty"`
	Primary    string     `json:"primary,omitempty"`
	Replica    string     `json:"replica,omitempty"`
	Visibility Visibility `json:"sight"`
	// Since is when the hosts of a guest that is down last responded. The member notices their silence only later, at
	// At.
	Since time.Time `json:"since,omitzero"`
}

// EndOfObservation returns the Observation that ends a member's observation of a guest that it no longer follows. Its Visibility is
// zero.
func EndOfObservation(guest string, at time.Time) Observation {
	return Observation{At: at, Guest: guest, State: Unknown}
}

// SiteOutage returns the Observation of a guest's downtime in a failover from another site. Unlike others it holds from
// Since until At.
func SiteOutage(guest, site string, since, until time.Time) Observation {
	return Observation{At: until, Since: since, Guest: guest, State: Down, Code: SiteLost, Text: "the site " + site + " was lost", Visibility: Remote}
}

// isStart reports whether the guest was told to start but did not run yet. Its state is Stopped, because it is not yet
// known whether the start will fail.
func (l Observation) isStart() bool { return l.State == Stopped && l.Code != "" }

// upgraded converts an observation to what this version would have written. Commit a5a6bb21 recorded Remote even if the
// guest's host did not respond.
func (l Observation) upgraded() Observation {
	if l.State == Down && l.Visibility == Remote && l.Code == health.NotRunning && strings.HasSuffix(l.Text, " and does not answer") {
		l.Visibility = Isolated
	}
	return l
}

// Same reports whether two observations differ only in their times and text.
func (l Observation) Same(o Observation) bool {
	l.At, l.Since, l.Text = o.At, o.Since, o.Text
	return l == o
}

// Worse reports whether l has a worse state than o.
func (l Observation) Worse(o Observation) bool { return severity(l.State) > severity(o.State) }

// Cause codes that have no reason in package health.
const (
	SingleHost   = "one-host"
	Syncing      = "filling"
	NoReplica    = "no-replica"
	OnlyMirrored = "only-mirrored"
	NotStarted   = "starting"
	InDoubt      = "deciding"
	AllOff       = "hosts-off"
	Maintenance  = "maintenance"
	Other        = "other"
	SiteLost     = "site-lost"
)

// Observe builds an observation from a member's knowledge. host is that member, responds reports whether another member
// responds to it, and before is its previous observation of the guest.
func Observe(a raftstate.Assignment, h health.Health, host string, hasQuorum bool, responds func(member string) bool, before Observation) Observation {
	l := Observation{Guest: a.Guest, Visibility: Isolated}
	if a.Runs() {
		l.Primary, l.Replica = a.Primary.Host, a.Replica.Host
	}
	switch down := health.IsDown(h.State); {
	case !hasQuorum, down && l.Primary != "" && l.Primary != host && !responds(l.Primary):
	case l.Primary == host && !down:
		l.Visibility = FirstHand
	default:
		l.Visibility = Remote
	}
	if a.Halted != "" {
		l.State, l.Code, l.Text = Down, string(a.Halted), "it "+a.Halted.Text()
		return l
	}
	if r := h.Crash; r != nil {
		l.State, l.Code, l.Text, l.Since = Down, r.Code, truncate(r.Text), r.Since.Time
		return l
	}
	if r := h.Restart; r != nil && h.State != health.Stopping {
		l.State, l.Code, l.Host, l.Since = Down, r.Code, r.Host, r.Since.Time
		l.Text = "it was restarting on " + r.Host + " after a failover, and had lost its memory and connections"
		return l
	}
	if r := h.Unreachable; r != nil && a.Desired == raftstate.DesiredRunning {
		l.State, l.Code, l.Host, l.Text = Down, r.Code, r.Host, truncate("it was unreachable: "+r.Text)
		return l
	}
	switch h.State {
	case health.Stopped, health.Stopping, health.Suspending, health.Suspended:
		l.State = Stopped
		return l
	case health.Protected, health.Switching:
		l.State = Protected
		return l
	case health.Mirrored:
		if l.State = Mirrored; a.Degraded() { // this counts against its objective
			l.State, l.Code, l.Text = Unprotected, OnlyMirrored, "it was only mirrored, and a failover would have restarted it"
		}
		return l
	case health.Unknown:
		l.State = Unknown
		return l
	case health.Solo, health.Syncing, health.Unprotected:
		l.State = Unprotected
	default:
		l.State = Down
	}
	if h.State == health.Starting && a.Mode == raftstate.Stopped && (before.State == Stopped || before.State == "") {
		l.State = Stopped // with a code: see isStart
	}
	l.Code, l.Text = fallbackCause(a, h)
	if len(h.Reasons) > 0 && h.State != health.Syncing {
		r := h.Reasons[0]
		l.Code, l.Host, l.Text = r.Code, r.Host, r.Text
	}
	if l.State == Down {
		l.Since = silentSince(h.Reasons)
	}
	l.Text = truncate(l.Text)
	return l
}

// silentSince returns when the last host that could run a guest stopped responding, or zero if that alone does not
// explain the outage.
func silentSince(reasons []health.Reason) (since time.Time) {
	for _, r := range reasons {
		if r.Code != health.NotRunning {
			continue
		}
		if r.Since.IsZero() {
			return time.Time{}
		}
		since = later(since, r.Since.Time)
	}
	return since
}

// backdated moves the first observation of an outage to its start, but not before the member's previous observation.
func (l Observation) backdated(before Observation) Observation {
	if !l.Since.IsZero() && before.Primary != "" && l.Worse(before) {
		l.At = earlier(l.At, later(l.Since, before.At))
	}
	return l
}

// WithMaintenance sets the cause to maintenance if the guest is unprotected because a host is in maintenance. Such
// a host holds replicas whenever it is on, so a reason that it reports against one is a fault.
func (l Observation) WithMaintenance(a raftstate.Assignment, maintained func(host string) bool) Observation {
	if l.State != Unprotected || l.Code == Syncing || l.Code == health.NoCopy {
		return l
	}
	for _, host := range a.Spec.Hosts {
		if host != l.Primary && (l.Host == host || l.Host == "") && maintained(host) {
			l.Code, l.Host, l.Text = Maintenance, host, host+" was in maintenance"
			return l
		}
	}
	return l
}

// KeepMaintenance keeps maintenance as the cause while the replica syncs after it. before is the same member's previous
// observation.
func (l Observation) KeepMaintenance(before Observation) Observation {
	if l.State == Unprotected && (l.Code == Syncing || l.Code == NoReplica) && before.State == Unprotected && before.Code == Maintenance {
		l.Code, l.Host, l.Text = Maintenance, before.Host, before.Text
	}
	return l
}

// fallbackCause returns the cause to use if health gives no reason.
func fallbackCause(a raftstate.Assignment, h health.Health) (code, text string) {
	switch {
	case h.State == health.Syncing:
		return Syncing, "its replica was synchronizing"
	case h.State == health.Solo && len(a.Spec.Hosts) < 2:
		return SingleHost, "it has only one host"
	case h.State == health.Solo:
		return NoReplica, "it had no replica yet"
	case h.State == health.Starting:
		return NotStarted, "it was starting"
	case h.State == health.Deciding:
		return InDoubt, "the cluster was deciding who runs it"
	}
	return Other, fmt.Sprintf("it was %s", h.State)
}

// maxTextBytes limits the text of a cause.
const maxTextBytes = 240

func truncate(text string) string {
	if len(text) <= maxTextBytes {
		return text
	}
	end := 0
	for i := range text { // cut at a rune boundary
		if i > maxTextBytes-len("…") {
			break
		}
		end = i
	}
	return text[:end] + "…"
}

// Away is a period in which a member observed nothing, because its daemon was not running or its clock was stepped.
type Away struct {
	From time.Time `json:"from"`
	To   time.Time `json:"to"`
	// Off is true if the machine itself was off, so that no guest ran there.
	Off bool `json:"off,omitempty"`
}

// Entry is a line of a member's record. Exactly one field is set.
type Entry struct {
	Observation *Observation `json:"look,omitempty"`
	Away        *Away        `json:"away,omitempty"`
}

// Record holds one member's observations.
type Record struct {
	Member  string  `json:"member"`
	Entries []Entry `json:"entries"` // in the order in which they were written
	// Until is the time up to which the last observations hold.
	Until time.Time `json:"until"`
}
