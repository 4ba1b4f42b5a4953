package dispatch

import (
	"github.com/pollux-ha/pollux/audit/opinfo"
	"github.com/pollux-ha/pollux/cluster/auth"
	"github.com/pollux-ha/pollux/cluster/drill"
	"github.com/pollux-ha/pollux/cluster/ipc"
	"github.com/pollux-ha/pollux/cluster/raftstate"
)

// Kinds of requests that are not also commands to a guest's process (package ipc).
const (
	Start      = "start"     // from whatever the host's disk holds, with a loss that the operator accepts
	StartNow   = "start-now" // without waiting for other guests or for the backoff after failures
	Stop       = "stop"
	Protect    = "protect" // retry getting a replica
	Switchover = "switchover"
	Balloon    = "balloon"
	Drill      = "drill"
	StopDrill  = "stop-drill"
	Rename     = "rename" // prepare for it: see disks.Claim
	// BackupSeries is ipc.CommandBackup with incremental images. It is a separate kind so that an earlier version does
	// not confuse the two.
	BackupSeries = "backup-series"
)

// Request is an operator's request about a guest, to the host that must execute it.
type Request struct {
	Kind         string         `json:"kind"` // one of the above, or a command of package ipc
	Guest        string         `json:"guest"`
	Loss         string         `json:"loss,omitempty"`
	Inconsistent bool           `json:"inconsistent,omitempty"`
	Force        bool           `json:"force,omitempty"`
	AfterSeconds float64        `json:"after_seconds,omitempty"`
	Operator     string         `json:"operator,omitempty"`
	MemoryBytes  uint64         `json:"memory_bytes,omitempty"` // for Balloon
	Path         string         `json:"path,omitempty"`         // for ipc.CommandDump, ipc.CommandBackup and BackupSeries
	Damage       *ipc.Damage    `json:"damage,omitempty"`       // for ipc.CommandDamage
	DiskFault    *ipc.DiskFault `json:"disk_fault,omitempty"`
	LinkFault    *ipc.LinkFault `json:"link_fault,omitempty"`
	// ProcessFault is for ipc.CommandProcessFault.
	ProcessFault *ipc.ProcessFault `json:"process_fault,omitempty"`
	// NoFreeze, AllowUnencrypted and Job are for a backup: see diskjobs.BackupRequest.
	NoFreeze         bool   `json:"no_freeze,omitempty"`
	AllowUnencrypted bool   `json:"allow_unencrypted,omitempty"`
	Job              string `json:"job,omitempty"`
	// Drill and DrillID are for Drill.
	Drill   *drill.Request `json:"drill,omitempty"`
	DrillID string         `json:"drill_id,omitempty"`
	// Task and Restart are for Switchover: see evacuation.Request.
	Task    string `json:"task,omitempty"`
	Restart bool   `json:"restart,omitempty"`
	NewName string `json:"new_name,omitempty"` // for Rename
	// Index is the log index that the host must have applied first.
	Index uint64 `json:"index,omitempty"`
	// Term is the guest's term as known to the member that chose the host. A host that learns of its new role slightly
	// later waits for it.
	Term raftstate.Term `json:"term,omitempty"`
}

// roles returns the roles that the forwarding operation requires. A start is forwarded only to accept a loss.
func (o Request) roles() []auth.Role {
	if opinfo.Of(o.Kind).AdminOnly || o.Kind == Start {
		return []auth.Role{auth.Administrator}
	}
	return []auth.Role{auth.Operator, auth.Administrator}
}

// Detail returns the request's details for the event log.
func (o Request) Detail() map[string]any {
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
	set("new_name", o.NewName, o.NewName != "")
	set("id", o.DrillID, o.DrillID != "")
	return detail
}
