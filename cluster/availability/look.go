package availability

import (
	"fmt"
	"strings"
	"time"

	"github.com/pollux-ha/pollux/cluster/health"
	"github.com/pollux-ha/pollux/cluster/raftstate"
)

// Sight is how well a member sees a guest. What an Alone one says counts only where no other one saw the guest.
type Sight int

// The sights, from the worst.
const (
	Alone     Sight = 1 // it reaches no majority, or misses the guest and does not hear its host: others may know better
	FromAfar  Sight = 2
	FirstHand Sight = 3 // it runs the guest
)

// Look is how a member saw a guest from one moment on. It holds until the member's next look at that guest, or until the member goes away.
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
	// Since is when the hosts of a guest that is down last answered. A member notices their silence only later, at At.
	Since time.Time `json:"since,omitzero"`
}

// LookAway ends a member's looks at a guest that it does not follow any more. It has no sight.
func LookAway(guest string, at time.Time) Look { return Look{At: at, Guest: guest, State: Unknown} }

// isStart says that the guest was ordered to start, and did not run yet. Its state is Stopped: whether the start has failed is known later.
func (l Look) isStart() bool { return l.State == Stopped && l.Code != "" }

// released makes of a look what this version would have written. That of commit a5a6bb21 saw a guest from afar, too, whose host it did not hear.
func (l Look) released() Look {
	if l.State == Down && l.Sight == FromAfar && l.Code == health.NobodyRunsIt && strings.HasSuffix(l.Text, " and does not answer") {
		l.Sight = Alone
	}
	return l
}

// Same says that nothing has changed between two looks but the time, and the words for it.
func (l Look) Same(o Look) bool {
	l.At, l.Since, l.Text = o.At, o.Since, o.Text
	return l == o
}

// Worse says that a look is of a worse state than another one.
func (l Look) Worse(o Look) bool { return weight(l.State) > weight(o.State) }

// Codes of causes for which there is no reason in package health.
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

// See makes a look out of what a member knows. host is that member, majority says whether it reaches one, hears whether another member answers it, and
// before is its last look at the guest.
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
		if l.State = Mirrored; a.Degraded() { // that counts against its objective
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

// silentSince is when the last host that could run a guest fell silent; zero: silence alone does not explain the outage.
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

// backdated moves the first look of an outage to its start, but not before the member's previous look.
func (l Look) backdated(before Look) Look {
	if !l.Since.IsZero() && before.Primary != "" && l.Worse(before) {
		l.At = earlier(l.At, later(l.Since, before.At))
	}
	return l
}

// Planned names maintenance as the cause where a guest lacks the protection of a host that is switched off for planned work.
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

// After keeps maintenance as the cause while the replica is filled that was missing for its sake. before is the same member's last look.
func (l Look) After(before Look) Look {
	if l.State == Unprotected && (l.Code == Filling || l.Code == NoReplica) && before.State == Unprotected && before.Code == Maintained {
		l.Code, l.Host, l.Text = Maintained, before.Host, before.Text
	}
	return l
}

// otherwise is the cause where health has no reason to tell.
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

// textMax bounds the words of a cause, in bytes.
const textMax = 240

func short(text string) string {
	if len(text) <= textMax {
		return text
	}
	end := 0
	for i := range text { // never within a character
		if i > textMax-len("…") {
			break
		}
		end = i
	}
	return text[:end] + "…"
}

// Away is a time in which a member saw nothing: its daemon did not run, or its clock was set.
type Away struct {
	From time.Time `json:"from"`
	To   time.Time `json:"to"`
	// Off says that the machine itself was off, so that no guest ran there.
	Off bool `json:"off,omitempty"`
}

// Entry is a line of a member's record: one of the two.
type Entry struct {
	Look *Look `json:"look,omitempty"`
	Away *Away `json:"away,omitempty"`
}

// Record is what one member knows.
type Record struct {
	Member  string  `json:"member"`
	Entries []Entry `json:"entries"` // in the order in which they were written
	// Until is up to when the last looks hold.
	Until time.Time `json:"until"`
}
