// Package evidence joins the members' records of a guest's failovers, switchovers and tests, and states what they
// prove.
//
// Invariants: It claims only what a record shows, and names that record. If a record is missing it says which, and what
// the claim rests on instead. Contradicting records are both shown. It does no I/O and reads no clock, so a cluster and
// its archive give the same result.
package evidence

import (
	"encoding/json"
	"strings"
	"time"

	"github.com/pollux-ha/pollux/audit"
	"github.com/pollux-ha/pollux/cluster/raftstate"
)

// FrameWait is how long a survivor waits for its guest's first frame before it writes its record anyway.
const FrameWait = 2 * time.Second

// The roles in a record of the kind audit.Evidence.
const (
	survivor = "survivor"
	loser    = "loser"
)

// Survivor is the record of the process that took over the guest.
type Survivor struct {
	Process string         `json:"process"`
	Term    raftstate.Term `json:"to_term"` // in which it got the guest
	Mode    raftstate.Mode `json:"mode"`    // protected after a switchover, else solo
	Cause   string         `json:"cause,omitempty"`
	// From is the process that ran the guest before, from FromPrimaryTerm to FromTerm.
	From            string         `json:"from"`
	FromPrimaryTerm raftstate.Term `json:"from_tenure"`
	FromTerm        raftstate.Term `json:"from_term"`

	Acked  raftstate.Epoch `json:"acked"`  // the last epoch that it had acknowledged
	Epoch  raftstate.Epoch `json:"epoch"`  // from which the guest resumed
	Digest string          `json:"digest"` // of the stream up to that epoch
	// Ran is true if it had run the guest from that epoch in lockstep, and continued from the point that it had
	// reached.
	Ran bool `json:"ran,omitempty"`
	// Restarted is true if it was a mirror, and booted the guest from its disks as of that epoch.
	Restarted bool `json:"restarted,omitempty"`

	// The phases of the gap, on one monotonic clock. Each is nil if it was not measured.
	DetectUS   *int64 `json:"detect_us,omitempty"`
	DecideUS   *int64 `json:"decide_us,omitempty"`
	ActivateUS *int64 `json:"activate_us,omitempty"`
	AnnounceUS *int64 `json:"announce_us,omitempty"`

	Resent   int `json:"resent"`   // frames of the guest that may not have left the old host
	Injected int `json:"injected"` // frames that the old host had received for the guest after the epoch
}

// Loser is the record of the old primary, as of when it stopped releasing output.
type Loser struct {
	Process     string          `json:"process"`
	PrimaryTerm raftstate.Term  `json:"tenure"`
	Reason      string          `json:"reason"`
	Captured    raftstate.Epoch `json:"captured"` // the newest epoch
	Acked       raftstate.Epoch `json:"acked"`    // the newest whose acknowledgement it received
	Released    raftstate.Epoch `json:"released"` // the newest of which it released output; 0 if none
	Dropped     int             `json:"dropped"`  // output items that it held and never released
	// Agreed is the newest epoch of which it released output because the replica had produced the same in lockstep, or
	// 0 if none. Released does not include that.
	Agreed raftstate.Epoch `json:"agreed,omitempty"`

	// StallMS is the length of its last stall of about the silence timeout or longer, or 0 if it had none. It is nil
	// after a switchover, or if stalls were not measured.
	StallMS    *int64    `json:"stall_ms,omitempty"`
	StallEnded time.Time `json:"stall_ended,omitzero"`
}

// Decision is the witness's record of a Raft entry that changed who may run the guest.
type Decision struct {
	Index     uint64          `json:"index"`
	Change    raftstate.Kind  `json:"change"`
	Mode      raftstate.Mode  `json:"mode"`
	Primary   string          `json:"primary"`
	From      string          `json:"from_primary"`
	Epoch     raftstate.Epoch `json:"epoch,omitempty"` // as stated by the proposing process
	Reason    string          `json:"reason,omitempty"`
	Restarted bool            `json:"restarted,omitempty"` // the new primary was a mirror
}

// moves reports whether the guest continues on another host. That is unknown for an entry that the witness has only
// from a snapshot.
func (d *Decision) moves() bool {
	return d.Change == raftstate.Promote || d.Change == raftstate.Surrender || d.Change == raftstate.Switchover
}

// Request is the record of an operator's request for a switchover.
type Request struct {
	From     string         `json:"from"`
	To       string         `json:"to"`
	Term     raftstate.Term `json:"from_term"`
	Drill    string         `json:"drill,omitempty"`    // the operator's label, if it is a test
	Mirrored bool           `json:"mirrored,omitempty"` // mode changes may precede the switchover
}

// Detail returns the record in the form of audit.Event.Detail.
func (s Survivor) Detail() map[string]any { return detail(s, survivor) }

// Detail returns the record in the form of audit.Event.Detail.
func (l Loser) Detail() map[string]any { return detail(l, loser) }

// Detail returns the record in the form of audit.Event.Detail.
func (o Request) Detail() map[string]any { return detail(o, "") }

func detail(record any, role string) (d map[string]any) {
	b, _ := json.Marshal(record) // cannot fail: only strings and numbers
	dec := json.NewDecoder(strings.NewReader(string(b)))
	dec.UseNumber() // keeps epoch numbers exact
	_ = dec.Decode(&d)
	if role != "" {
		d["role"] = role
	}
	return d
}

// read decodes an event's detail as a T, and reports whether it could.
func read[T any](e *audit.Event) (record T, ok bool) {
	b, err := json.Marshal(e.Detail)
	ok = err == nil && json.Unmarshal(b, &record) == nil
	return record, ok
}

func text(e *audit.Event, name string) string {
	s, _ := e.Detail[name].(string)
	return s
}

// hostOf returns the host of a process.
func hostOf(process string) string {
	host, _, _ := strings.Cut(process, "/")
	return host
}

// kinds lists the kinds of guest events that evidence uses. Qualifications are used too, but are not about a guest.
var kinds = []audit.Kind{audit.Evidence, audit.Assignment, audit.Takeover, audit.Switchover, audit.Surrender, audit.Drill, audit.Operator, audit.Fault, audit.RoleChange}

// Matters reports whether an event is relevant to the evidence for a guest.
func Matters(guest string, e *audit.Event) bool {
	if e.Kind == audit.Qualification {
		return true
	}
	if e.Guest != guest {
		return false
	}
	switch e.Kind {
	case audit.Evidence, audit.Takeover, audit.Surrender, audit.Drill:
		return true
	case audit.Assignment:
		return text(e, "primary") != "" && text(e, "from_primary") != "" && text(e, "primary") != text(e, "from_primary")
	case audit.Switchover:
		return text(e, "role") == "" // the old primary's event adds nothing to its Loser record
	case audit.Operator:
		return text(e, "what") == "switchover" && e.Detail["from_term"] != nil
	case audit.Fault, audit.RoleChange:
		return endsProcess(e) || movesGuest(e)
	}
	return false
}

// MayMatter is Matters for audit.Query.MayKeep: it lets the index skip routine operations and faults.
func MayMatter(outline audit.Event) bool {
	switch outline.Kind {
	case audit.Operator:
		return text(&outline, "what") == "switchover"
	case audit.Fault, audit.RoleChange:
		return outline.Actor == "daemon"
	}
	return true
}

// endsProcess reports whether a daemon has logged the unexpected exit of a guest's process.
func endsProcess(e *audit.Event) bool {
	return e.Kind == audit.Fault && e.Actor == "daemon" && text(e, "process") != "" && e.Detail["code"] != nil
}

// movesGuest reports whether a daemon has initiated a switchover by itself.
func movesGuest(e *audit.Event) bool {
	return (e.Kind == audit.Fault || e.Kind == audit.RoleChange) && e.Actor == "daemon" && text(e, "to") != "" && text(e, "reason") != ""
}
