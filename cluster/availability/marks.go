package availability

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/pollux-ha/pollux/cluster/health"
)

// Event is the part of an event log record that is relevant to a guest's history.
type Event struct {
	At     time.Time      `json:"at"`
	Host   string         `json:"host"` // whose log it is
	Kind   string         `json:"kind"`
	Term   uint64         `json:"term,omitempty"`
	Actor  string         `json:"actor,omitempty"`
	Detail map[string]any `json:"detail,omitempty"`
}

// The relevant event kinds, with the same values as in package audit.
const (
	kindStart      = "guest-start"
	kindStop       = "guest-stop"
	kindReset      = "guest-reset"
	kindPaused     = "guest-kept"
	kindCrash      = "guest-crash"
	kindRestore    = "guest-restore"
	kindProtect    = "protect"
	kindGoSolo     = "go-solo"
	kindFailover   = "takeover"
	kindSwitchover = "switchover"
	kindSurrender  = "surrender"
	kindOperation  = "operator-order"
	kindFault      = "fault"
	kindRoleChange = "role-change"
)

// Kinds lists the event kinds that Marks and Explain need.
var Kinds = []string{kindStart, kindStop, kindReset, kindPaused, kindCrash, kindRestore, kindProtect, kindGoSolo, kindFailover, kindSwitchover, kindSurrender, kindOperation, kindFault, kindRoleChange}

func (e *Event) text(key string) string {
	t, _ := e.Detail[key].(string)
	return t
}

// host returns the host of the process that a detail names.
func (e *Event) host(key string) string {
	host, _, _ := strings.Cut(e.text(key), "/")
	return host
}

// isTransition reports whether an event changes whether or where the guest runs. It ignores the old primary's record of
// a switchover.
func (e *Event) isTransition() bool {
	return e.restoration() != "" || slices.Contains([]string{kindStart, kindStop, kindReset, kindPaused, kindCrash, kindGoSolo, kindFailover}, e.Kind) || e.Kind == kindSwitchover && e.text("role") != "replica"
}

// restoration describes a successful restore, revert or clone. It returns "" for any other event.
func (e *Event) restoration() string {
	switch {
	case e.Kind != kindRestore || e.text("error") != "":
		return ""
	case e.text("what") == "revert":
		return "reverted to snapshot " + cmp.Or(e.text("snapshot"), e.text("from"))
	case e.text("what") == "clone":
		return "cloned from " + e.text("from")
	}
	return "restored from " + cmp.Or(e.text("from"), "a backup")
}

// suspends reports whether a stop has saved the guest's memory, and resumes whether a start has restored it.
func (e *Event) suspends() bool { return e.Kind == kindStop && e.Detail["suspended"] == true }
func (e *Event) resumes() bool  { return e.Kind == kindStart && e.Detail["resumed"] == true }

// restarts reports a failover to a mirror.
func (e *Event) restarts() bool { return e.Kind == kindFailover && e.Detail["restarted"] == true }

// isMove reports whether a host has initiated a switchover because the guest is better off on the other host.
func (e *Event) isMove() bool {
	return (e.Kind == kindFault || e.Kind == kindRoleChange) && e.text("to") != "" && e.text("reason") != "" && e.text("what") != ""
}

// mark returns an event's text on a timeline, or "" to omit it.
func (e *Event) mark() string {
	switch {
	case e.resumes():
		return "resumed on " + e.Host
	case e.suspends():
		return "suspended"
	case e.Kind == kindStart:
		return "started on " + e.Host
	case e.Kind == kindStop:
		return "stopped: " + e.text("reason")
	case e.Kind == kindReset:
		return "rebooted: " + e.text("reason")
	case e.Kind == kindRestore:
		return e.restoration()
	case e.Kind == kindCrash:
		return "crashed: " + e.text("reason")
	case e.Kind == kindPaused:
		return "paused: " + e.text("reason")
	case e.Kind == kindProtect && e.Detail["mirrored"] == true:
		return "mirrored: " + health.MirrorPromise(e.Host, e.host("replica"))
	case e.restarts():
		return "restarted on " + e.Host + " after a failover"
	case e.Kind == kindProtect && e.host("replica") != "":
		return fmt.Sprintf("protected: %s holds its replica", e.host("replica"))
	case e.Kind == kindGoSolo:
		return fmt.Sprintf("continues without its replica on %s", e.host("without"))
	case e.Kind == kindFailover:
		return "failed over to " + e.Host
	case e.Kind == kindSwitchover && e.isTransition():
		return "switched over to " + e.Host
	}
	return ""
}

// Marks converts events to timeline marks.
func Marks(events []Event) []Mark {
	all := []Mark{}
	for _, e := range sortedByTime(events) {
		if text := e.mark(); text != "" {
			all = append(all, Mark{At: e.At, Kind: e.Kind, Text: text})
		}
	}
	return all
}

func sortedByTime(events []Event) []Event {
	events = slices.Clone(events)
	slices.SortStableFunc(events, func(a, b Event) int { return a.At.Compare(b.At) })
	return events
}
