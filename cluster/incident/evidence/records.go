// Package evidence joins what members have recorded of a guest's takeovers, switchovers and tests, and says what these records prove.
//
// Invariants. It claims only what a record says, and names that record. Where a record is missing it says which, and what the claim rests on instead.
// Records that contradict each other are both shown. It does no I/O and has no clock, so it says the same of a cluster and of its archive.
package evidence

import (
	"encoding/json"
	"strings"
	"time"

	"github.com/pollux-ha/pollux/audit"
	"github.com/pollux-ha/pollux/cluster/raftstate"
)

// FrameWait is how long a survivor waits for its guest's first frame before it writes its record without.
const FrameWait = 2 * time.Second

// The roles in a record of the kind audit.Evidence.
const (
	survivor = "survivor"
	loser    = "loser"
)

// Survivor is the record of the process that has gone on with the guest.
type Survivor struct {
	Process string         `json:"process"`
	Term    raftstate.Term `json:"to_term"` // in which it got the guest
	Mode    raftstate.Mode `json:"mode"`    // protected after a switchover, else solo
	Cause   string         `json:"cause,omitempty"`
	// From is the process that ran the guest before, from the term FromTenure up to FromTerm.
	From            string         `json:"from"`
	FromPrimaryTerm raftstate.Term `json:"from_tenure"`
	FromTerm        raftstate.Term `json:"from_term"`

	Acked  raftstate.Epoch `json:"acked"`  // the last epoch that it had acknowledged
	Epoch  raftstate.Epoch `json:"epoch"`  // from which the guest went on
	Digest string          `json:"digest"` // of the stream up to that epoch
	// Ran says that it had run the guest from that epoch in lockstep, and went on from where it had come.
	Ran bool `json:"ran,omitempty"`
	// Restarted says that it was a mirror, and booted the guest from its disks as of that epoch.
	Restarted bool `json:"restarted,omitempty"`

	// The phases of the gap, on one monotonic clock. nil: that one was not measured.
	DetectUS   *int64 `json:"detect_us,omitempty"`
	DecideUS   *int64 `json:"decide_us,omitempty"`
	ActivateUS *int64 `json:"activate_us,omitempty"`
	AnnounceUS *int64 `json:"announce_us,omitempty"`

	Resent   int `json:"resent"`   // frames of the guest that may not have left the old host
	Injected int `json:"injected"` // frames that the old host had taken for the guest after the epoch
}

// Loser is the record of the process that ran the guest before, as of the moment from which it let out nothing more.
type Loser struct {
	Process     string          `json:"process"`
	PrimaryTerm raftstate.Term  `json:"tenure"`
	Reason      string          `json:"reason"`
	Captured    raftstate.Epoch `json:"captured"` // the newest epoch
	Acked       raftstate.Epoch `json:"acked"`    // the newest whose acknowledgement it got
	Released    raftstate.Epoch `json:"released"` // the newest of which it let out anything; 0: none
	Dropped     int             `json:"dropped"`  // pieces of output that it held, and never let out
	// Agreed is the newest epoch of which it let out anything because the replica had sent the same in lockstep; 0: none. Released does not count that.
	Agreed raftstate.Epoch `json:"agreed,omitempty"`

	// StallMS is the last time for which it did not run for about the silence timeout or longer; 0: never; nil: it gave the guest away in a switchover,
	// or did not measure.
	StallMS    *int64    `json:"stall_ms,omitempty"`
	StallEnded time.Time `json:"stall_ended,omitzero"`
}

// Decision is the witness's record of an entry of Raft's log that has changed who may run the guest.
type Decision struct {
	Index     uint64          `json:"index"`
	Change    raftstate.Kind  `json:"change"`
	Mode      raftstate.Mode  `json:"mode"`
	Primary   string          `json:"primary"`
	From      string          `json:"from_primary"`
	Epoch     raftstate.Epoch `json:"epoch,omitempty"` // as the process that asked has named it
	Reason    string          `json:"reason,omitempty"`
	Restarted bool            `json:"restarted,omitempty"` // the new primary was a mirror
}

// moves says that the guest goes on on another host. Of an entry that the witness knows from a snapshot only, nobody can tell that.
func (d *Decision) moves() bool {
	return d.Change == raftstate.Promote || d.Change == raftstate.Surrender || d.Change == raftstate.Switchover
}

// Order is the record of an operator's order for a switchover.
type Order struct {
	From     string         `json:"from"`
	To       string         `json:"to"`
	Term     raftstate.Term `json:"from_term"`
	Drill    string         `json:"drill,omitempty"`    // it is a test, in the operator's words
	Mirrored bool           `json:"mirrored,omitempty"` // mode changes may precede the switchover
}

// Detail is the record as the event log has it.
func (s Survivor) Detail() map[string]any { return detail(s, survivor) }

// Detail is the record as the event log has it.
func (l Loser) Detail() map[string]any { return detail(l, loser) }

// Detail is the record as the event log has it.
func (o Order) Detail() map[string]any { return detail(o, "") }

func detail(record any, role string) (d map[string]any) {
	b, _ := json.Marshal(record) // of texts and numbers
	dec := json.NewDecoder(strings.NewReader(string(b)))
	dec.UseNumber() // an epoch's number stays what it is
	_ = dec.Decode(&d)
	if role != "" {
		d["role"] = role
	}
	return d
}

// read takes a record out of an event. False: it is none of that form.
func read[T any](e *audit.Event) (record T, ok bool) {
	b, err := json.Marshal(e.Detail)
	ok = err == nil && json.Unmarshal(b, &record) == nil
	return record, ok
}

func text(e *audit.Event, name string) string {
	s, _ := e.Detail[name].(string)
	return s
}

// hostOf is the host of a process.
func hostOf(process string) string {
	host, _, _ := strings.Cut(process, "/")
	return host
}

// kinds are those of the events about a guest that evidence is made of. Qualifications are about no guest, and count too.
var kinds = []audit.Kind{audit.Evidence, audit.Assignment, audit.Takeover, audit.Switchover, audit.Surrender, audit.Drill, audit.Operator, audit.Fault, audit.RoleChange}

// Matters says whether evidence about a guest has a use for an event.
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
		return text(e, "role") == "" // the old primary's says nothing that its own record lacks
	case audit.Operator:
		return text(e, "what") == "switchover" && e.Detail["from_term"] != nil
	case audit.Fault, audit.RoleChange:
		return endsProcess(e) || movesGuest(e)
	}
	return false
}

// MayMatter is Matters for audit.Query.MayKeep: it lets the index skip routine orders and faults.
func MayMatter(outline audit.Event) bool {
	switch outline.Kind {
	case audit.Operator:
		return text(&outline, "what") == "switchover"
	case audit.Fault, audit.RoleChange:
		return outline.Actor == "daemon"
	}
	return true
}

// endsProcess says that a daemon has seen a process of the guest end that should not have.
func endsProcess(e *audit.Event) bool {
	return e.Kind == audit.Fault && e.Actor == "daemon" && text(e, "process") != "" && e.Detail["code"] != nil
}

// movesGuest says that a daemon is about to give the guest to the other host, without an order.
func movesGuest(e *audit.Event) bool {
	return (e.Kind == audit.Fault || e.Kind == audit.RoleChange) && e.Actor == "daemon" && text(e, "to") != "" && text(e, "reason") != ""
}
