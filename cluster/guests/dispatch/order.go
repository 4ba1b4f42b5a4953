package dispatch

import (
	"github.com/pollux-ha/pollux/audit/opinfo"
	"github.com/pollux-ha/pollux/cluster/auth"
	"github.com/pollux-ha/pollux/cluster/drill"
	"github.com/pollux-ha/pollux/cluster/ipc"
	"github.com/pollux-ha/pollux/cluster/raftstate"
)

// Kinds of orders that have no name as an order to a guest's process (package link).
const (
	Start      = "start"     // from whatever the host's disk holds, with a loss that the operator accepts
	StartNow   = "start-now" // without waiting for other guests, nor for the end of a pause after failures
	Stop       = "stop"
	Protect    = "protect" // look for a replica once more
	Switchover = "switchover"
	Balloon    = "balloon"
	Drill      = "drill"
	StopDrill  = "stop-drill"
	// BackupSeries is ipc.OrderBackup with files that build on the last ones. An earlier version must not take it for the other.
	BackupSeries = "backup-series"
)

// Order is an operator's order about a guest, to the host that has to carry it out.
type Order struct {
	Kind         string         `json:"kind"` // of those above, or one of package link
	Guest        string         `json:"guest"`
	Loss         string         `json:"loss,omitempty"`
	Inconsistent bool           `json:"inconsistent,omitempty"`
	Force        bool           `json:"force,omitempty"`
	AfterSeconds float64        `json:"after_seconds,omitempty"`
	Operator     string         `json:"operator,omitempty"`
	MemoryBytes  uint64         `json:"memory_bytes,omitempty"` // of Balloon
	Path         string         `json:"path,omitempty"`         // of ipc.OrderDump, ipc.OrderBackup and BackupSeries
	Damage       *ipc.Damage    `json:"damage,omitempty"`       // of ipc.OrderDamage
	DiskFault    *ipc.DiskFault `json:"disk_fault,omitempty"`
	LinkFault    *ipc.LinkFault `json:"link_fault,omitempty"`
	// ProcessFault is of ipc.OrderProcessFault.
	ProcessFault *ipc.ProcessFault `json:"process_fault,omitempty"`
	// NoFreeze, AllowUnencrypted and Job are of a backup: see diskjobs.BackupOrder.
	NoFreeze         bool   `json:"no_freeze,omitempty"`
	AllowUnencrypted bool   `json:"allow_unencrypted,omitempty"`
	Job              string `json:"job,omitempty"`
	// Drill and DrillID are of Drill.
	Drill   *drill.Request `json:"drill,omitempty"`
	DrillID string         `json:"drill_id,omitempty"`
	// Task and Restart are of Switchover: see evacuation.Request.
	Task    string `json:"task,omitempty"`
	Restart bool   `json:"restart,omitempty"`
	// Index is what the host's own log must have come to before the order makes sense.
	Index uint64 `json:"index,omitempty"`
	// Term is the guest's, as whoever has chosen the host knows it. A host that learns a moment later what it has become for the guest waits for that.
	Term raftstate.Term `json:"term,omitempty"`
}

// roles are those of the operation that forwards the order. A start is forwarded only to accept a loss.
func (o Order) roles() []auth.Role {
	if opinfo.Of(o.Kind).AdminOnly || o.Kind == Start {
		return []auth.Role{auth.Administrator}
	}
	return []auth.Role{auth.Operator, auth.Administrator}
}

// Detail is what the event log has of the order.
func (o Order) Detail() map[string]any {
	detail := map[string]any{}
	set := func(key string, value any, is bool) {
		if is {
			detail[key] = value
		}
	}
	set("accepted_loss", o.Loss, o.Loss != "")
	set("inconsistent", true, o.Inconsistent)
	set("restart", true, o.Restart)
	set("force", true, o.Force)
	set("after_seconds", o.AfterSeconds, o.AfterSeconds != 0)
	set("memory_bytes", o.MemoryBytes, o.MemoryBytes != 0)
	set("path", o.Path, o.Path != "")
	set("how", o.Damage, o.Damage != nil)
	set("how", o.DiskFault, o.DiskFault != nil)
	set("how", o.LinkFault, o.LinkFault != nil)
	set("how", o.ProcessFault, o.ProcessFault != nil)
	set("how", o.Drill, o.Drill != nil)
	set("id", o.DrillID, o.DrillID != "")
	return detail
}
