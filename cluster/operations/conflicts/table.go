// Package conflicts decides what happens when an operation is requested while another one is running on the same guest.
// It does no I/O and has no clock.
//
// Refusals are enforced at admission. Waiting and aborting are done by the hosts, whose own guards also catch requests
// that race.
package conflicts

import "slices"

// Operation is something that is done to a guest.
type Operation string

// The operations, named as in messages and in docs/tasks.md.
const (
	Backup         Operation = "backup"
	PlannedBackup  Operation = "planned backup" // of a stopped guest; otherwise it is a Backup
	Snapshot       Operation = "snapshot"
	MemorySnapshot Operation = "snapshot with memory"
	Clone          Operation = "clone"   // of the guest's current disks
	Restore        Operation = "restore" // or revert
	Export         Operation = "export"
	Drill          Operation = "drill"
	Move           Operation = "replica move"    // any change of hosts but DropReplica
	DropReplica    Operation = "replica removal" // a change of hosts that releases the replica at once
	DiskChange     Operation = "disk change"
	HardwareChange Operation = "hardware change" // other than a DiskChange
	Switchover     Operation = "switchover"
	Suspend        Operation = "suspend"
	Start          Operation = "start" // or resume
	Stop           Operation = "stop"
	Delete         Operation = "delete"
	Rename         Operation = "rename"
	Failover       Operation = "failover" // for the documentation only: a failover is never submitted for admission
)

// Outcome is what happens to a request.
type Outcome string

// The outcomes.
const (
	Together Outcome = "yes"
	Waits    Outcome = "waits"
	Refused  Outcome = "refused"
	Aborts   Outcome = "aborts" // the request goes ahead, and the running operation fails cleanly
)

// rule is one cell of the table. With sameHost, operations on different hosts run together.
type rule struct {
	outcome  Outcome
	sameHost bool
}

var (
	yes                = rule{Together, false}
	waitHere           = rule{Waits, true}
	refuse, refuseHere = rule{Refused, false}, rule{Refused, true}
	abort, abortHere   = rule{Aborts, false}, rule{Aborts, true}
)

// The columns of the table: the operations that can be in progress on a running and on a stopped guest.
var (
	onlineColumns  = []Operation{Backup, Snapshot, MemorySnapshot, Clone, Export, Drill, Move}
	offlineColumns = []Operation{Backup, PlannedBackup, Snapshot, Clone, Restore}
)

// row has the rules for one requested operation. They are nil where the guest's state rules the request out or makes it
// a no-op.
type row struct {
	requested       Operation
	online, offline []rule
}

var table = []row{
	{Backup, []rule{refuseHere, refuseHere, refuseHere, refuseHere, yes, yes, yes}, []rule{refuse, abort, refuse, waitHere, refuse}},
	{Snapshot, []rule{refuseHere, refuse, refuse, refuseHere, yes, yes, yes}, []rule{refuse, abort, refuse, waitHere, refuse}},
	{MemorySnapshot, []rule{refuseHere, refuse, refuse, refuseHere, waitHere, waitHere, yes}, nil},
	{Clone, []rule{refuseHere, refuseHere, refuseHere, refuseHere, yes, yes, yes}, []rule{waitHere, waitHere, waitHere, waitHere, waitHere}},
	{Restore, nil, []rule{refuse, abort, refuse, waitHere, refuse}},
	{Export, []rule{yes, yes, refuseHere, yes, refuseHere, refuseHere, yes}, nil},
	{Drill, []rule{yes, yes, refuseHere, yes, refuseHere, refuseHere, yes}, nil},
	{Move, []rule{waitHere, waitHere, waitHere, waitHere, waitHere, waitHere, abort}, []rule{yes, yes, yes, yes, refuse}},
	{DropReplica, []rule{abortHere, abortHere, abortHere, abortHere, abortHere, abortHere, abort}, nil},
	{DiskChange, []rule{abort, abort, abort, abort, yes, yes, yes}, []rule{yes, yes, yes, yes, refuse}},
	{HardwareChange, []rule{yes, yes, abort, yes, yes, yes, yes}, []rule{yes, yes, yes, yes, yes}},
	{Switchover, []rule{yes, yes, abort, yes, abort, abort, abort}, nil},
	{Suspend, []rule{abort, abort, abort, abort, abort, abort, yes}, nil},
	{Start, nil, []rule{waitHere, abort, waitHere, waitHere, refuse}},
	{Stop, []rule{abort, abort, abort, abort, abort, abort, yes}, nil},
	{Delete, nil, []rule{refuse, abort, yes, yes, abort}},
	{Rename, nil, []rule{refuse, refuse, refuse, refuse, refuse}},
	{Failover, []rule{abortHere, abortHere, abort, abortHere, abort, abort, abort}, nil},
}

func (o Operation) row() row {
	return table[slices.IndexFunc(table, func(r row) bool { return r.requested == o })]
}

// Refusable reports whether any running operation can cause a request for o to be refused.
func (o Operation) Refusable() bool {
	r := o.row()
	return slices.ContainsFunc(slices.Concat(r.online, r.offline), func(c rule) bool { return c.outcome == Refused })
}

// Request is an operation that has not begun.
type Request struct {
	Operation Operation
	// Host is where it would run or, for Move and DropReplica, the host that would lose the replica.
	Host string
}

// During looks up what happens to the request while r is running.
func (q Request) During(r Running) Outcome {
	rules, columns := q.Operation.row().online, onlineColumns
	if r.Offline {
		rules, columns = q.Operation.row().offline, offlineColumns
	}
	i := slices.Index(columns, r.Operation)
	if rules == nil || i < 0 || rules[i].sameHost && q.Host != r.Host {
		return Together
	}
	return rules[i].outcome
}
