package availability

import (
	"fmt"
	"strings"
	"time"

	"github.com/pollux-ha/pollux/cluster/health"
	"github.com/pollux-ha/pollux/cluster/raftstate"
)

// Sight is how reliably a member can observe a guest. An Isolated observation counts only if no other member observed
// the guest.
type Sight int

// Levels of Sight, worst first.
const (
	// The member has no quorum, or sees the guest as down but cannot reach its host. Others may know better.
	Alone     Sight = 1
	FromAfar  Sight = 2
	FirstHand Sight = 3 // the member runs the guest
)

// Look is one member's observation of a guest. It holds from At until the member's next observation of that guest, or
// until the member stops observing (see Away).
type Look struct {
	At      time.Time `json:"at"`
	Guest   string    `json:"guest"`
	State   string    `json:"state"`
	Code    string    `json:"code,omitempty"` // why it is not protected, as in Cause
	Host    string    `json:"host,omitempty"`
	Text    string    `json:"text,omitempty"`
	Primary string    `json:"primary,omitempty"`
	Replica string    `json:"replica,omitempty"`
	Sight   Sight     `json:"sight"`
	// Since is when the hosts of a guest that is down last responded. The member notices their silence only later, at
	// At.
	Since time.Time `json:"since,omitzero"`
}

// EndOfObservation returns the Look that ends a member's observation of a guest that it no longer follows. Its Sight is
// zero.
func LookAway(guest string, at time.Time) Look { return Look{At: at, Guest: guest, State: Unknown} }

// isStart reports whether the guest was told to start but did not run yet. Its state is Stopped, because it is not yet
// known whether the start will fail.
func (l Look) isStart() bool { return l.State == Stopped && l.Code != "" }

// upgraded converts an observation to what this version would have written. Commit a5a6bb21 recorded Remote even if the
// guest's host did not respond.
func (l Look) released() Look {
	if l.State == Down && l.Sight == FromAfar && l.Code == health.NobodyRunsIt && strings.HasSuffix(l.Text, " and does not answer") {
		l.Sight = Alone
	}
	return l
}

// Same reports whether two observations differ only in their times and text.
func (l Look) Same(o Look) bool {
	l.At, l.Since, l.Text = o.At, o.Since, o.Text
	return l == o
}

// Worse reports whether l has a worse state than o.
func (l Look) Worse(o Look) bool { return weight(l.State) > weight(o.State) }

// Cause codes that have no reason in package health.
const (
	OneHost      = "one-host"
	Filling      = "filling"
	NoReplica    = "no-replica"
	OnlyMirrored = "only-mirrored"
	NotStarted   = "starting"
	InDoubt      = "deciding"
	AllOff       = "hosts-off"
	Maintained   = "maintenance"
	Other        = "other"
)

// Observe builds an observation from a member's knowledge. host is that member, responds reports whether another member
// responds to it, and before is its previous observation of the guest.
func See(a raftstate.Assignment, h health.Health, host string, majority bool, hears func(member string) bool, before Look) Look {
	l := Look{Guest: a.Guest, Sight: Alone}
	if a.Runs() {
		l.Primary, l.Replica = a.Primary.Host, a.Replica.Host
	}
	switch down := health.IsDown(h.State); {
	case !majority, down && l.Primary != "" && l.Primary != host && !hears(l.Primary):
	case l.Primary == host && !down:
		l.Sight = FirstHand
	default:
		l.Sight = FromAfar
	}
	if a.Halted != "" {
		l.State, l.Code, l.Text = Down, string(a.Halted), "it "+a.Halted.Text()
		return l
	}
	if r := h.Crash; r != nil {
		l.State, l.Code, l.Text, l.Since = Down, r.Code, short(r.Text), r.Since.Time
		return l
	}
	if r := h.Restart; r != nil && h.State != health.Stopping {
		l.State, l.Code, l.Host, l.Since = Down, r.Code, r.Host, r.Since.Time
		l.Text = "it was restarting on " + r.Host + " after a failover, and had lost its memory and connections"
		return l
	}
	if r := h.Unreachable; r != nil && a.Desired == raftstate.DesiredRunning {
		l.State, l.Code, l.Host, l.Text = Down, r.Code, r.Host, short("it was unreachable: "+r.Text)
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
	l.Code, l.Text = otherwise(a, h)
	if len(h.Reasons) > 0 && h.State != health.Syncing {
		r := h.Reasons[0]
		l.Code, l.Host, l.Text = r.Code, r.Host, r.Text
	}
	if l.State == Down {
		l.Since = silentSince(h.Reasons)
	}
	l.Text = short(l.Text)
	return l
}

// silentSince returns when the last host that could run a guest stopped responding, or zero if that alone does not
// explain the outage.
func silentSince(reasons []health.Reason) (since time.Time) {
	for _, r := range reasons {
		if r.Code != health.NobodyRunsIt {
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
func (l Look) backdated(before Look) Look {
	if !l.Since.IsZero() && before.Primary != "" && l.Worse(before) {
		l.At = earlier(l.At, later(l.Since, before.At))
	}
	return l
}

// WithMaintenance sets the cause to maintenance if the guest is unprotected because a host is in maintenance.
func (l Look) Planned(a raftstate.Assignment, maintained func(host string) bool) Look {
	if l.State != Unprotected || l.Code == Filling {
		return l
	}
	for _, host := range a.Spec.Hosts {
		if host != l.Primary && (l.Host == host || l.Host == "") && maintained(host) {
			l.Code, l.Host, l.Text = Maintained, host, host+" was in maintenance"
			return l
		}
	}
	return l
}

// KeepMaintenance keeps maintenance as the cause while the replica syncs after it. before is the same member's previous
// observation.
func (l Look) After(before Look) Look {
	if l.State == Unprotected && (l.Code == Filling || l.Code == NoReplica) && before.State == Unprotected && before.Code == Maintained {
		l.Code, l.Host, l.Text = Maintained, before.Host, before.Text
	}
	return l
}

// fallbackCause returns the cause to use if health gives no reason.
func otherwise(a raftstate.Assignment, h health.Health) (code, text string) {
	switch {
	case h.State == health.Syncing:
		return Filling, "its replica was synchronizing"
	case h.State == health.Solo && len(a.Spec.Hosts) < 2:
		return OneHost, "it has only one host"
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
const textMax = 240

func short(text string) string {
	if len(text) <= textMax {
		return text
	}
	end := 0
	for i := range text { // cut at a rune boundary
		if i > textMax-len("…") {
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
	Look *Look `json:"look,omitempty"`
	Away *Away `json:"away,omitempty"`
}

// Record holds one member's observations.
type Record struct {
	Member  string  `json:"member"`
	Entries []Entry `json:"entries"` // in the order in which they were written
	// Until is the time up to which the last observations hold.
	Until time.Time `json:"until"`
}
