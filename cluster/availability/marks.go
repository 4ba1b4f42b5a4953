package availability

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/pollux-ha/pollux/cluster/health"
)

// Event is a line of a member's event log, as far as it tells what became of a guest.
type Event struct {
	At     time.Time      `json:"at"`
	Host   string         `json:"host"` // whose log it is
	Kind   string         `json:"kind"`
	Term   uint64         `json:"term,omitempty"`
	Actor  string         `json:"actor,omitempty"`
	Detail map[string]any `json:"detail,omitempty"`
}

// The kinds of events that matter here, as package audit has them.
const (
	started    = "guest-start"
	stopped    = "guest-stop"
	booted     = "guest-reset"
	stands     = "guest-kept"
	crashed    = "guest-crash"
	restored   = "guest-restore"
	protects   = "protect"
	goesSolo   = "go-solo"
	takeover   = "takeover"
	switchover = "switchover"
	surrender  = "surrender"
	ordered    = "operator-order"
	fault      = "fault"
	roleChange = "role-change"
)

// Kinds are the kinds of events that Marks and Tell want.
var Kinds = []string{started, stopped, booted, stands, crashed, restored, protects, goesSolo, takeover, switchover, surrender, ordered, fault, roleChange}

func (e *Event) text(key string) string {
	t, _ := e.Detail[key].(string)
	return t
}

// host is the machine of a process that an event names.
func (e *Event) host(key string) string {
	host, _, _ := strings.Cut(e.text(key), "/")
	return host
}

// isTurn says that an event changes who runs the guest, or whether somebody does. The loser of a switchover tells of it too.
func (e *Event) isTurn() bool {
	return e.restoration() != "" || slices.Contains([]string{started, stopped, booted, stands, crashed, goesSolo, takeover}, e.Kind) || e.Kind == switchover && e.text("role") != "replica"
}

// restoration describes a successful restore, revert or clone; "": the event is none.
func (e *Event) restoration() string {
	switch {
	case e.Kind != restored || e.text("error") != "":
		return ""
	case e.text("what") == "revert":
		return "reverted to snapshot " + cmp.Or(e.text("snapshot"), e.text("from"))
	case e.text("what") == "clone":
		return "cloned from " + e.text("from")
	}
	return "restored from " + cmp.Or(e.text("from"), "a backup")
}

// suspends and resumes say that a stop has kept the guest's memory, and that a start has gone on from it.
func (e *Event) suspends() bool { return e.Kind == stopped && e.Detail["suspended"] == true }
func (e *Event) resumes() bool  { return e.Kind == started && e.Detail["resumed"] == true }

// restarts reports a failover to a mirror.
func (e *Event) restarts() bool { return e.Kind == takeover && e.Detail["restarted"] == true }

// isMove says that a host has found the guest better off on the other one, and gives it away.
func (e *Event) isMove() bool {
	return (e.Kind == fault || e.Kind == roleChange) && e.text("to") != "" && e.text("reason") != "" && e.text("what") != ""
}

// mark is what a timeline says of an event; empty: nothing.
func (e *Event) mark() string {
	switch {
	case e.resumes():
		return "resumed on " + e.Host
	case e.suspends():
		return "suspended"
	case e.Kind == started:
		return "started on " + e.Host
	case e.Kind == stopped:
		return "stopped: " + e.text("reason")
	case e.Kind == booted:
		return "rebooted: " + e.text("reason")
	case e.Kind == restored:
		return e.restoration()
	case e.Kind == crashed:
		return "crashed: " + e.text("reason")
	case e.Kind == stands:
		return "paused: " + e.text("reason")
	case e.Kind == protects && e.Detail["mirrored"] == true:
		return "mirrored: " + health.MirrorPromise(e.Host, e.host("replica"))
	case e.restarts():
		return "restarted on " + e.Host + " after a failover"
	case e.Kind == protects && e.host("replica") != "":
		return fmt.Sprintf("protected: %s holds its replica", e.host("replica"))
	case e.Kind == goesSolo:
		return fmt.Sprintf("continues without its replica on %s", e.host("without"))
	case e.Kind == takeover:
		return "failed over to " + e.Host
	case e.Kind == switchover && e.isTurn():
		return "switched over to " + e.Host
	}
	return ""
}

// Marks are the events as people see them in a timeline.
func Marks(events []Event) []Mark {
	all := []Mark{}
	for _, e := range inOrder(events) {
		if text := e.mark(); text != "" {
			all = append(all, Mark{At: e.At, Kind: e.Kind, Text: text})
		}
	}
	return all
}

func inOrder(events []Event) []Event {
	events = slices.Clone(events)
	slices.SortStableFunc(events, func(a, b Event) int { return a.At.Compare(b.At) })
	return events
}
