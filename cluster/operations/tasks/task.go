// Package tasks lists the current and recent tasks of a cluster. It does no I/O and keeps no state.
//
// A task is an operation, or long-running work that the cluster has started by itself. The event logs show that it has
// started and how it ended (Record). Only its executor can report that it is still running: the member that accepted
// the request, or the host that does the work (Facts). A task that is neither reported nor known to have ended is
// Unknown, never Running.
package tasks

import (
	"time"

	"github.com/pollux-ha/pollux/audit/opinfo"
	"github.com/pollux-ha/pollux/cluster/auth"
	"github.com/pollux-ha/pollux/cluster/hostinfo"
)

// State is the state of a task.
type State string

const (
	Planned State = "planned" // its time has not come
	Running State = "running"
	Done    State = "done"
	Begun   State = "begun" // it was requested without waiting, and its end is not recorded
	Stopped State = "stopped"
	Refused State = "refused" // nothing was changed
	Failed  State = "failed"
	Unknown State = "unknown"
)

// Task is one current or past piece of work.
type Task struct {
	ID string `json:"id"`
	// Order is the order_id of its records in the event log, if it has any.
	Order string `json:"order,omitempty"`
	What  string `json:"what"` // its name in the event log
	Text  string `json:"text"` // for users, like "back up ehr to /srv/backup on b"
	Guest string `json:"guest,omitempty"`
	// By requested it at Member. Both are missing if the cluster started it, or the request is too old. Host does the
	// work, or is its subject.
	By     string    `json:"by,omitempty"`
	Member string    `json:"member,omitempty"`
	Host   string    `json:"host,omitempty"`
	Began  time.Time `json:"began,omitzero"` // zero if unknown; for a planned task, when it will start
	Ended  time.Time `json:"ended,omitzero"`
	State  State     `json:"state"`
	// Detail is what it does or waits for, or the reason for its outcome. Percent is the progress of that step, if
	// known.
	Detail  string `json:"detail,omitempty"`
	Percent *int   `json:"percent,omitempty"`
	// Stop is set if it can be stopped now. For any other running task, Unstoppable explains why not.
	Stop        *Stop  `json:"stop,omitempty"`
	Unstoppable string `json:"unstoppable,omitempty"`
	// Lane is the kind of work that Stop would end.
	Lane Lane `json:"-"`
	// Runner is the host whose daemon runs a switchover as a task, if any.
	Runner string `json:"-"`
}

// Stop describes the effect of stopping a task, and the lowest role that may do so.
type Stop struct {
	Effect string    `json:"effect"`
	Role   auth.Role `json:"role"`
}

// Open reports whether a task has not ended.
func (t Task) Open() bool { return t.State == Running || t.State == Planned }

// Lane is a kind of work of which a guest or a host has one at a time.
type Lane string

// Task describes work in the lane, for operations.Log.Start. name is the host or site that it concerns.
func (l Lane) Task(what, guest, name string) hostinfo.Task {
	return hostinfo.Task{Lane: string(l), What: what, Guest: guest, Name: name}
}

const (
	Power         Lane = "power" // start, stop, suspend and resume
	Move          Lane = "move"
	Copy          Lane = "copy" // a replica is syncing
	Disks         Lane = "disks"
	Backup        Lane = "backup"
	PlannedBackup Lane = "planned-backup"
	Drill         Lane = "drill"
	Export        Lane = "export"
	Dump          Lane = "dump"
	Import        Lane = "import"
	Upload        Lane = "upload"
	Maintenance   Lane = "maintenance" // guests leave a host
	Window        Lane = "window"
	Steps         Lane = "steps" // an operation on several guests
	ReplicaMove   Lane = "replica-move"
	Replace       Lane = "replace" // a member
	SiteCopy      Lane = "site-copy"
	SiteFailover  Lane = "site-takeover"
	SiteTest      Lane = "site-test"
	Failover      Lane = "failover"
	Plug          Lane = "plug" // disks and NICs of a running guest
)

// stops has the lanes whose work can be ended by an operation, with the role that this operation requires.
var stops = map[Lane]Stop{
	Move:          {"The guest stays where it is, and keeps its replica", roleFor("switchover")},
	Disks:         {"The copied data is discarded, and the guest keeps its current disks", roleFor("cancel-disk-job")},
	Backup:        {"This backup is cancelled. Earlier backups are kept", roleFor("backup-stop")},
	PlannedBackup: {"This backup is cancelled and not retried before its next scheduled time. Earlier backups are kept", roleFor("backup-stop")},
	Drill:         {"The drill is aborted. The guest is not affected", roleFor("stop-drill")},
	SiteTest:      {"The site test is aborted. The standby disks are not affected", roleFor("test-site")},
	Export:        {"The program that reads the disks is disconnected", roleFor("export-stop")},
	Import:        {"The converted disks are discarded, and no guest is created", roleFor("import-image")},
	Upload:        {"The data received so far is discarded", roleFor("upload-image")},
	Maintenance:   {"Maintenance ends. Evacuated guests stay where they are", roleFor("maintenance")},
	Window:        {"The maintenance is cancelled", roleFor("call maintenance off")},
	Steps:         {"The remaining guests are skipped. Nothing is undone", roleFor("order several guests")},
	ReplicaMove:   {"The guest keeps its replica and gets its previous hosts. A guest of the pool leaves the pool", roleFor("set-hosts")},
	Replace:       {"The remaining guests keep their hosts, and the member stays. A replica move in progress continues", roleFor("replace a member")},
}

func roleFor(operation string) auth.Role {
	if opinfo.Of(operation).AdminOnly {
		return auth.Administrator
	}
	return auth.Operator
}

// unstoppable explains why the work of the other lanes can't be stopped.
var unstoppable = map[Lane]string{
	"":           "it is a single atomic step",
	Power:        "it is already committed; the opposite operation undoes it",
	Move:         "it is already committed; another switchover brings the guest back",
	Copy:         "the guest is unprotected until its replica is synchronized",
	Dump:         "it ends when the file is written",
	SiteCopy:     "it is retried until the copy has arrived or the site is removed",
	SiteFailover: "the site failover is already committed; each guest's restore can be cancelled",
	Failover:     "the guest can't continue until the cluster has decided",
	Plug:         "it is already committed; another hardware change undoes it",
}

// run marks a task as running in a lane. final is why it can't be stopped although its lane normally can.
func (t *Task) run(lane Lane, final string) {
	t.State, t.Lane, t.Ended, t.Stop, t.Unstoppable = Running, lane, time.Time{}, nil, ""
	switch stop, has := stops[lane]; {
	case final != "":
		t.Unstoppable = final
	case has && (lane != Move || t.Runner != ""):
		t.Stop = &stop
	default:
		t.Unstoppable = unstoppable[lane]
	}
}
