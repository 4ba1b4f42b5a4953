package incident

import (
	"cmp"
	"encoding/json"
	"math"
	"strings"
	"time"

	"github.com/pollux-ha/pollux/audit"
	"github.com/pollux-ha/pollux/cluster/alarms"
	"github.com/pollux-ha/pollux/cluster/raftstate"
)

// Key, in the detail of an event, marks it as a part of incidents. Its value is a Mark.
const Key = "incident"

// Mark is an event's role in incidents.
type Mark = string

// The marks of audit.Incident events.
const (
	MarkChange       Mark = "change"
	MarkRecovered    Mark = "recovered"
	MarkUnreachable  Mark = "unreachable"
	MarkMeasurements Mark = "measurements"
	// A guest of a site failover was restored here, has started here, or was taken over by the other site.
	MarkSiteFailover  Mark = "site-failover"
	MarkSiteStarted   Mark = "site-started"
	MarkSiteTakenOver Mark = "site-taken-over"
)

// The marks of other events.
const (
	MarkCrash        Mark = "crash"
	MarkMemoryRepair Mark = "memory-repair"
	MarkDiskRepair   Mark = "disk-repair"
	MarkExit         Mark = "exit"     // a guest's process ended unexpectedly
	MarkHung         Mark = "hung"     // it did not react to losing the guest, and was killed
	MarkShutdown     Mark = "shutdown" // its host is shutting down on request
	MarkFenced       Mark = "fenced"
	MarkAcknowledged Mark = "acknowledged"
	markLoser        Mark = "loser" // the evidence of a process that learned of its failover
)

// Kinds lists the event kinds that may be relevant.
var Kinds = []audit.Kind{
	audit.Incident, audit.Evidence, audit.Fault, audit.Heal, audit.Fence, audit.RoleChange, audit.Operator,
	audit.GuestCrash, audit.GuestKept, audit.GuestReset, audit.GuestStop,
}

// Matters reports whether an event is relevant to incidents. It depends only on which keys are present, so the log's
// index can apply it.
func Matters(e audit.Event) bool {
	return e.Detail[Key] != nil || e.Kind == audit.Evidence && (e.Detail["decide_us"] != nil || e.Detail["stall_ms"] != nil)
}

// Detail is the detail of a marked event. Each mark uses some of the fields.
type Detail struct {
	Mark    Mark            `json:"incident"`
	Reason  string          `json:"reason,omitempty"`
	Cause   raftstate.Cause `json:"reported_cause,omitempty"` // the code for a Reported Reason
	Process string          `json:"process,omitempty"`        // the process that lost the guest, or exited
	// Target is the host that the event is about, if that is not the one that recorded it.
	Target string `json:"target,omitempty"`

	Effect   Outcome   `json:"effect,omitempty"`
	To       string    `json:"to,omitempty"`
	Decided  time.Time `json:"decided,omitzero"`   // by the leader's clock, so it is the same in every log
	Reported bool      `json:"reported,omitempty"` // Reason comes from the failing host itself
	Rewound  bool      `json:"rewound,omitempty"`  // the guest started from a disk that was not known to be current

	// DelayMS is how long a mirror may have waited before it asked for the failover.
	DelayMS int64 `json:"delay_ms,omitempty"`

	// StallMS and StallEnded are those of evidence.Loser.
	StallMS    int64     `json:"stall_ms,omitempty"`
	StallEnded time.Time `json:"stall_ended,omitzero"`

	Samples []Sample `json:"samples,omitempty"`
	// Lost are the processes that a starting daemon no longer found. Samples are then the last ones that its predecessor saved.
	Lost     []string `json:"lost,omitempty"`
	Rebooted bool     `json:"rebooted,omitempty"`

	// Site and the time of its SiteFailover identify one. DownSince is zero for a guest that is left stopped.
	Site         string    `json:"site,omitempty"`
	SiteFailover time.Time `json:"site_failover,omitzero"`
	LostSince    time.Time `json:"lost_since,omitzero"`
	DownSince    time.Time `json:"down_since,omitzero"`

	ID       string `json:"id,omitempty"`
	Revision int    `json:"revision,omitempty"`
	Note     string `json:"note,omitempty"`

	// Count and First are set by the log when it summarizes repeated events.
	Count int       `json:"count,omitempty"`
	First time.Time `json:"first,omitzero"`
}

// Map returns the detail in the form of audit.Event.Detail.
func (d Detail) Map() (m map[string]any) {
	b, _ := json.Marshal(d) // cannot fail: only strings and numbers
	_ = json.Unmarshal(b, &m)
	return m
}

// Record is a decoded relevant event.
type Record struct {
	Detail
	Guest string
	Term  raftstate.Term

	event  audit.Event // keeps its detail only if it is evidence
	logged string      // the guest's name at the time, if that was another
}

// Of returns the record as one of a guest that has been renamed since. Its incident keeps its ID.
func (r Record) Of(guest string) Record {
	if guest != r.Guest {
		r.logged, r.Guest, r.event.Guest = r.Guest, guest, guest
	}
	return r
}

// Read decodes an event. It returns false if the event is irrelevant or malformed.
func Read(e audit.Event) (Record, bool) {
	r := Record{Guest: e.Guest, Term: raftstate.Term(e.Term), event: e}
	switch {
	case !Matters(e):
		return r, false
	case e.Kind != audit.Evidence:
		r.event.Detail = nil
	case e.Detail["stall_ms"] != nil:
		r.Mark = markLoser
	}
	b, err := json.Marshal(e.Detail)
	valid := err == nil && json.Unmarshal(b, &r.Detail) == nil
	return r, valid && (r.Mark != MarkAcknowledged || e.Kind == audit.Operator && e.Actor != "dataplane")
}

// At returns when it happened.
func (r Record) At() time.Time { return cmp.Or(r.Decided, r.event.Time).UTC() }

func (r *Record) delay() time.Duration {
	return time.Duration(min(max(r.DelayMS, 0), math.MaxInt32)) * time.Millisecond
}

// host returns the host that the record is about.
func (r *Record) host() string {
	host, _, _ := strings.Cut(r.Process, "/")
	return cmp.Or(r.Target, host, r.event.Host)
}

func (r *Record) acknowledgement() *alarms.Acknowledgement {
	return &alarms.Acknowledgement{By: r.event.Actor, At: r.At().Truncate(time.Second), Note: r.Note}
}

// Measurements are a host's samples around an incident.
type Measurements struct {
	Host    string   `json:"host"`
	Samples []Sample `json:"samples"`
}

// SampleInterval is the usual time that a Sample covers.
const SampleInterval = 5 * time.Second

// Sample is what a host measured since the previous one. Values that its kernel does not report are 0.
type Sample struct {
	At      time.Time `json:"at"`
	StallMS int64     `json:"stall_ms,omitempty"` // the longest delay of the daemon's timer
	// The percentage of time in which some task waited for the resource.
	CPUPressure    int `json:"cpu_pressure,omitempty"`
	MemoryPressure int `json:"memory_pressure,omitempty"`
	IOPressure     int `json:"io_pressure,omitempty"`

	DiskLatencyMS   int64 `json:"disk_latency_ms,omitempty"` // the mean of the slowest disk
	Retransmissions int64 `json:"retransmissions,omitempty"` // TCP segments of the host itself, not of its guests
	Isolated        bool  `json:"isolated,omitempty"`        // the host knew no Raft leader
}
