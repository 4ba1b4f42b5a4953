// Package tasks says what is going on in a cluster, and what has been lately: its tasks. It is pure, and keeps nothing.
//
// A task is an order, or long work that the cluster has begun by itself. That it has begun and how it has ended, the event logs say (Record). That
// it still goes on, only whoever does it can say: the member that has taken the order, or the host that does the work (Facts). A task of which
// nobody says either is Unknown, and never Running.
package tasks

import (
	"time"

	"github.com/pollux-ha/pollux/audit/opinfo"
	"github.com/pollux-ha/pollux/cluster/auth"
	"github.com/pollux-ha/pollux/cluster/hostinfo"
)

// State is how a task is.
type State string

const (
	Planned State = "planned" // its time has not come
	Running State = "running"
	Done    State = "done"
	Begun   State = "begun" // it was ordered without waiting, and nothing tells of its end
	Stopped State = "stopped"
	Refused State = "refused" // nothing was changed
	Failed  State = "failed"
	Unknown State = "unknown"
)

// Task is one thing that goes on, or has.
type Task struct {
	ID string `json:"id"`
	// Order is the order_id of its records in the event log; missing: it has none.
	Order string `json:"order,omitempty"`
	What  string `json:"what"` // as the event log calls it
	Text  string `json:"text"` // for people, like "back up ehr to /srv/backup on b"
	Guest string `json:"guest,omitempty"`
	// By has ordered it at Member; missing: the cluster has begun it, or the order is too long ago. Host does the work, or is what it is about.
	By     string    `json:"by,omitempty"`
	Member string    `json:"member,omitempty"`
	Host   string    `json:"host,omitempty"`
	Began  time.Time `json:"began,omitzero"` // missing: not known. Of one that is planned: when it will
	Ended  time.Time `json:"ended,omitzero"`
	State  State     `json:"state"`
	// Detail is what it does or waits for, or why it has ended as it has. Percent is how far that step is, where somebody knows.
	Detail  string `json:"detail,omitempty"`
	Percent *int   `json:"percent,omitempty"`
	// Stop is there if it can be stopped now. Of any other that runs, Unstoppable says why not.
	Stop        *Stop  `json:"stop,omitempty"`
	Unstoppable string `json:"unstoppable,omitempty"`
	// Lane is the kind of work that Stop would end.
	Lane Lane `json:"-"`
	// Runner is the host whose daemon runs a switchover as a task; empty: none does.
	Runner string `json:"-"`
}

// Stop is what stopping a task does, and the least role that may.
type Stop struct {
	Effect string    `json:"effect"`
	Role   auth.Role `json:"role"`
}

// Open says that a task has not ended.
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
	Copy          Lane = "copy" // a replica is filled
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
	Steps         Lane = "steps" // an order for several guests
	ReplicaMove   Lane = "replica-move"
	Replace       Lane = "replace" // a member
	SiteCopy      Lane = "site-copy"
	SiteTakeover  Lane = "site-takeover"
	Failover      Lane = "failover"
	Plug          Lane = "plug" // disks and network cards of a running guest
)

// stops are for the lanes whose work has an order that ends it. The roles are those of these orders.
var stops = map[Lane]Stop{
	Move:          {"The guest stays where it is, and keeps its replica", roleFor("switchover")},
	Disks:         {"The copied data is discarded, and the guest keeps its current disks", roleFor("cancel-disk-job")},
	Backup:        {"This backup is cancelled. Earlier backups are kept", roleFor("backup-stop")},
	PlannedBackup: {"This backup is cancelled and not retried before its next scheduled time. Earlier backups are kept", roleFor("backup-stop")},
	Drill:         {"The drill is aborted. The guest is not affected", roleFor("stop-drill")},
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

// unstoppable says why the work of the other lanes goes on.
var unstoppable = map[Lane]string{
	"":           "it is a single atomic step",
	Power:        "it is already committed; the opposite operation undoes it",
	Move:         "it is already committed; another switchover brings the guest back",
	Copy:         "the guest is unprotected until its replica is synchronized",
	Dump:         "it ends when the file is written",
	SiteCopy:     "it is retried until the copy has arrived or the site is removed",
	SiteTakeover: "the site failover is already committed; each guest's restore can be cancelled",
	Failover:     "the guest can't continue until the cluster has decided",
	Plug:         "it is already committed; another hardware change undoes it",
}

// run has a task go on in a lane. final is why it can't be stopped although its lane can.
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
