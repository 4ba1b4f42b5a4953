// Package reconcile decides what a host does about a guest: which processes it starts and stops, what it proposes to
// the cluster, and whether it may start the guest from its own disks. Decide is a pure function from a View to Steps.
// It touches no files, processes or clocks; package supervisor and the tests that simulate hosts do that.
package reconcile

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/pollux-ha/pollux/cluster/raftstate"
)

// View is a snapshot of everything that a host knows about one guest.
type View struct {
	Host   string
	Guest  raftstate.Assignment // as applied by the host's own log
	Exists bool                 // false if the guest was deleted
	// Processes are the guest's live processes on this host, usually one.
	Processes []Process
	Disk      Disk // required if NeedsDisk is true; otherwise Decide uses only Missing
	// Chosen is true if this is the host, among the guest's, where a replica is wanted.
	Chosen bool
	// Preseed is true if the guest's replica is to move here, and its disks are copied first.
	Preseed bool
	// Unfit is why this host can't run the guest: its CPU can't provide the guest's CPU model.
	Unfit string
	// StartRequest is an operator's request to start here, or nil.
	StartRequest *StartRequest
	// ShuttingDown is true if this host is shutting down, so nothing starts here.
	ShuttingDown bool
	// DropReplicas is true if this host, which is shutting down, also gives up its replicas.
	DropReplicas bool
	// WaitReason is what the guest waits for before it starts, such as other guests or another site, or "".
	WaitReason string
	// Resumes is true if this is the host, among those with a suspended guest's memory, that should resume it.
	Resumes bool
	Image   Image
	// Booter is the host that should boot a guest with current disks on two hosts. If it is "", the host of CurrentDisk
	// does.
	Booter string
	// MirrorOverdue is true if the primary's exit has been in the log for raftstate.MirrorPrecedence, and all members
	// support a start without the mirror.
	MirrorOverdue bool
	// Pair is zero unless the guest is stopped.
	Pair Pair
	// CopyTurn is true if this host may copy the guest's disks in the background now.
	CopyTurn bool
	// Held is true if another operation has the guest's files on this host, or is waiting for them.
	Held bool
}

// Process is a data-plane process on this host.
type Process struct {
	ProcessID raftstate.ProcessID
	Ready     bool // it has sent its Hello
	Cold      bool // started for a cold start with the guest's current CPU model, and has never had a role
	// AddressChanged is true if the process does not listen on this host's current replication addresses.
	AddressChanged bool
	// Outdated is true if its hardware differs from the guest's, or if an upgrade has replaced its binary and it is not
	// being synchronized.
	Outdated bool
	// Resumes is the term of the suspension for which it was started, or 0. Loaded is true once it has read the image.
	Resumes        raftstate.Term
	Loaded         bool
	Pairs          bool           // it has ipc.CapSecondCopy
	UnchangedSince raftstate.Term // from its ipc.Status
	Copy           CopyState
	// Waited is how long it has been ready to start the guest.
	Waited time.Duration
}

// Disk is the state of the host's copy of the guest's disks, according to their disk markers.
type Disk struct {
	State string         // "", "current", "outdated" or "inconsistent"; the worst of all disks
	Term  raftstate.Term // of the durable marker; 0 if there is none
	// ReadError is why the markers could not be read, for example for lack of file descriptors. Their content is then
	// unknown, so the host neither starts from the disks nor reports that they have no marker.
	ReadError string
	// Lost is true if a marker may have existed but is no longer readable: its file is damaged, or its disk or the
	// whole directory is gone. That does not prove that there was none.
	Lost bool
	// Missing is why a linked disk file is not the copy that the markers describe: it is gone, or has another
	// generation. That copy may return.
	Missing string
	// ChangedInUse is true if it can't, because the file was rolled back while a process was writing to it.
	ChangedInUse bool
	// Recreated is the term in which the guest's directory was recreated on a host that may have held one of its disks
	// before, or 0. Markers of that term and earlier ones may have been lost with the old directory.
	Recreated raftstate.Term
	// Modified is true if a disk file was written after it got the marker of the guest's CleanStop.
	Modified bool
	// Imported is true if the guest is in term 0, and a disk file has data.
	Imported bool
	// Previous is the Unix time of the state to which a start rolls inconsistent disks back, or 0 if none was kept.
	Previous int64
}

// provesNoMarker reports whether the disk can never have had a marker of the primary that began in primaryTerm.
func (d Disk) provesNoMarker(primaryTerm raftstate.Term) bool {
	return d.ReadError == "" && !d.Lost && d.Term < primaryTerm && d.Recreated < primaryTerm
}

// StartRequest is an operator's request to start from this host's disks, whatever their state.
type StartRequest struct {
	Loss         string // the operator's description of the accepted loss
	Operator     string
	Inconsistent bool // even if the disks' blocks are from different points in time
}

// Steps is what a host should do about a guest now. Anything not mentioned is left as it is.
type Steps struct {
	// Propose lists the commands that only this host can propose: Disclaim, Stop, Saved, ImageLost, DiskSynced,
	// DiskChanged and BeginCopy. Nothing else is done until the assignment reflects them.
	Propose []raftstate.Command
	// Spawn requests a new process.
	Spawn bool
	// Cold is true if the new process is for a cold start.
	Cold bool
	// Resumes is the term of the image that the new process should read, or 0.
	Resumes raftstate.Term
	// Start is the cold start to propose for a ready process, or nil.
	Start *raftstate.Command
	// Copy is the process that should send the stopped guest's disks to Pair.Remote, or zero.
	Copy raftstate.ProcessID
	// Abandon lists unwanted processes. They are told to exit, and killed if they don't in time.
	Abandon []raftstate.ProcessID
	// Stray lists processes that act as a primary, or as one that has lost its guest, although the assignment gives the
	// guest to another process or to none. They exit by themselves, and are killed if they don't in time.
	Stray []raftstate.ProcessID
	// Primary is this host's live primary.
	Primary raftstate.ProcessID
	// Replica is this host's live replica, or the process that is to become one.
	Replica raftstate.ProcessID
	// Left is true if the guest has moved to other hosts, so nothing of it runs here any more.
	Left bool
	// Blocked is why a guest that should run can't start here, or "".
	Blocked string
}

// Boots reports whether the steps begin a cold boot or a resume.
func (p Steps) Boots() bool { return p.Spawn && (p.Cold || p.Resumes != 0) }

func (v View) isAlive(p raftstate.ProcessID) bool {
	return slices.ContainsFunc(v.Processes, func(o Process) bool { return o.ProcessID == p })
}

// NeedsDisk reports whether Decide needs all of Disk.
func (v View) NeedsDisk() bool {
	a := v.Guest
	return v.Exists && (a.Mode == raftstate.Stopped || len(a.Unproven) > 0 || len(a.Gone) > 0 || len(v.Processes) == 0)
}

// Decide returns what a host should do about a guest.
func Decide(v View) Steps {
	var p Steps
	p.Left = v.Exists && !slices.Contains(v.Guest.Spec.Hosts, v.Host)
	if !v.Exists || p.Left {
		for _, o := range v.Processes {
			p.Abandon = append(p.Abandon, o.ProcessID)
		}
		return p
	}
	a := v.Guest
	if p.Propose = v.disclaims(); len(p.Propose) > 0 {
		return p
	}
	if p.Propose = v.diskReports(); len(p.Propose) > 0 {
		return p
	}
	allGone := a.Runs() && a.IsGone(a.Primary) && (a.Mode == raftstate.Solo || a.IsGone(a.Replica))
	switch {
	case v.targeted():
		v.keepOne(&p)
	case v.CopyTurn && v.SourcesCopy():
		if o, ready := v.keepOne(&p); ready {
			v.copyDisks(&p, o)
		}
	case a.Suspended.Active():
		v.suspended(&p)
	case a.Mode == raftstate.Stopped || allGone:
		v.idle(&p, allGone)
	case v.MirrorOverdue && a.CanStartWithoutMirror(v.Host) && a.Desired == raftstate.DesiredRunning && v.StartBlocker() == "":
		if v.idle(&p, false); p.Start != nil {
			p.Start.WithoutMirror = true
		}
	case a.Primary.Host == v.Host:
		v.runsHere(&p)
	default:
		v.runsElsewhere(&p)
	}
	return p
}

// disclaims returns the Disclaim commands that this host must propose. They report that local processes on which the
// assignment relies have exited, and that the local disk has no marker of an unproven primary.
func (v View) disclaims() []raftstate.Command {
	a := v.Guest
	var cmds []raftstate.Command
	unmarked := func(p raftstate.ProcessID) bool {
		return slices.ContainsFunc(a.Unproven, func(c raftstate.Claim) bool { return c.ProcessID == p && v.Disk.provesNoMarker(c.Term) })
	}
	processIDs := []raftstate.ProcessID{}
	if a.Runs() {
		processIDs = append(processIDs, a.Primary)
	}
	if a.Mode == raftstate.Protected {
		processIDs = append(processIDs, a.Replica)
	}
	for _, c := range a.Unproven {
		if !slices.Contains(processIDs, c.ProcessID) {
			processIDs = append(processIDs, c.ProcessID)
		}
	}
	for _, p := range processIDs {
		if p.Host != v.Host || v.isAlive(p) {
			continue
		}
		role := p == a.Primary && a.Runs() || p == a.Replica && a.Mode == raftstate.Protected
		if role && !a.IsGone(p) || unmarked(p) {
			cmds = append(cmds, raftstate.Command{Kind: raftstate.Disclaim, Guest: a.Guest, Term: a.Term, By: p, NoMarker: unmarked(p), Reason: "the process has exited"})
		}
	}
	return cmds
}

// idle handles a guest that no process runs or is about to take over.
func (v View) idle(p *Steps, allGone bool) {
	a := v.Guest
	others := func(keep func(Process) bool) {
		for _, o := range v.Processes {
			if o.ProcessID == a.Primary || o.ProcessID == a.CleanStop.Replica {
				p.Stray = append(p.Stray, o.ProcessID) // it stops the guest and exits by itself
			} else if !keep(o) {
				p.Abandon = append(p.Abandon, o.ProcessID)
			}
		}
	}
	if a.Desired != raftstate.DesiredRunning && v.StartRequest == nil {
		if allGone && a.Primary.Host == v.Host {
			p.Propose = []raftstate.Command{{Kind: raftstate.Stop, Guest: a.Guest, Term: a.Term, By: a.Primary, Reason: "its processes have exited, and it is meant to be stopped"}}
		}
		others(func(Process) bool { return false })
		return
	}
	if v.ShuttingDown {
		p.Blocked = v.Host + " is shutting down; the guest starts again when it is back"
		others(func(Process) bool { return false })
		return
	}
	why := cmp.Or(v.StartBlocker(), v.deferReason())
	if v.Unfit != "" && (why == "" || v.StartRequest != nil) {
		p.Blocked = v.Unfit
		others(func(Process) bool { return false })
		return
	}
	if v.StartRequest != nil && v.Disk.State == "inconsistent" && !v.StartRequest.Inconsistent && v.Disk.Previous == 0 {
		p.Blocked = why + ": its blocks are from different points in time. Restore a backup, or add --accept-inconsistent to the start command"
		others(func(o Process) bool { return true })
		return
	}
	if why != "" && (v.StartRequest == nil || v.Disk.ReadError != "") {
		p.Blocked = why
		// The host that starts the guest will need a replica, so a process without an image may stay.
		others(func(o Process) bool { return true })
		return
	}
	others(func(o Process) bool { return o.Cold })
	if v.WaitReason != "" && v.StartRequest == nil {
		p.Blocked = v.WaitReason
		return
	}
	if len(p.Stray)+len(p.Abandon) > 0 {
		return // one process per guest, so that the disks have a single writer
	}
	i := slices.IndexFunc(v.Processes, func(o Process) bool { return o.Cold })
	switch {
	case i < 0:
		p.Spawn, p.Cold = true, true
	case v.Processes[i].Ready:
		p.Start = &raftstate.Command{Kind: raftstate.Start, Guest: a.Guest, Term: a.Term, By: v.Processes[i].ProcessID, MarkerTerm: v.Disk.Term}
		if v.StartRequest != nil {
			p.Start.AcceptLoss, p.Start.Operator = v.StartRequest.Loss, v.StartRequest.Operator
		}
		v.addMirror(p, v.Processes[i])
	}
}

// StartBlocker returns why this host may not start the guest from its disks, or "" if it may.
func (v View) StartBlocker() string {
	a := v.Guest
	if !a.Spec.HasWritableDisk() {
		if a.CurrentDisk.Host != v.Host {
			return fmt.Sprintf("%s starts it", a.CurrentDisk.Host)
		}
		return ""
	}
	if v.Disk.ReadError != "" {
		return "the state of this host's disk copy can't be read: " + v.Disk.ReadError
	}
	if v.Disk.Missing != "" {
		return fmt.Sprintf("this host's disk copy is %s (%s; check what is mounted there)", v.Disk.State, v.Disk.Missing)
	}
	switch v.Disk.State {
	case "outdated", "inconsistent":
		return fmt.Sprintf("this host's disk copy is %s", v.Disk.State)
	}
	if n := len(a.Unproven); n > 0 {
		c := a.Unproven[n-1]
		switch {
		case c.ProcessID.Host == v.Host && v.Disk.Term >= c.Term:
			return ""
		case c.ProcessID.Host == v.Host && (v.Disk.Lost || c.Term <= v.Disk.Recreated):
			return fmt.Sprintf("this host was primary from term %d on, and its disk copy is lost: restore the guest's directory, or start it with --accept-loss", c.Term)
		}
		return fmt.Sprintf("%s was primary from term %d on and may hold a newer disk; waiting for its daemon", c.ProcessID.Host, c.Term)
	}
	switch {
	case a.SecondDisk() == v.Host && v.hasCleanStop():
	case a.CurrentDisk.Host != v.Host:
		return fmt.Sprintf("the current disk is on %s", a.CurrentDisk.Host)
	case v.Disk.Term < a.CurrentDisk.Term:
		return fmt.Sprintf("the disk here is marked with term %d, the current one with %d: it was replaced, or restored from an old copy", v.Disk.Term, a.CurrentDisk.Term)
	}
	return ""
}

// runsHere handles a guest whose primary is on this host.
func (v View) runsHere(p *Steps) {
	a := v.Guest
	for _, o := range v.Processes {
		if o.ProcessID == a.Primary {
			p.Primary = o.ProcessID
		} else {
			p.Abandon = append(p.Abandon, o.ProcessID)
		}
	}
}

// runsElsewhere handles a guest whose primary is on another host.
func (v View) runsElsewhere(p *Steps) {
	a := v.Guest
	here := a.Mode == raftstate.Protected && a.Replica.Host == v.Host
	// A replica that has exited stays in the assignment until its primary goes solo, which may take a while. Its
	// successor waits for that.
	named := here && !a.IsGone(a.Replica)
	next := a.Mode == raftstate.Solo || here && !named
	if next && v.Unfit != "" {
		p.Blocked = v.Unfit
	}
	// The process that receives the preseeded disks later becomes the replica.
	preseed := v.Preseed && a.Mode == raftstate.Protected && !here
	// A replica that writes to a file which is no longer its disk would lose everything at its exit. Its successor
	// resyncs the new file.
	replaced := named && v.Disk.Missing != "" && !a.IsGone(a.Primary)
	if v.DropReplicas || replaced || !named && !(next && v.Chosen) && !preseed {
		for _, o := range v.Processes {
			p.Abandon = append(p.Abandon, o.ProcessID)
		}
		return
	}
	for _, o := range v.Processes {
		switch {
		case named && o.ProcessID != a.Replica, !p.Replica.IsZero(), !named && (o.AddressChanged || o.Outdated):
			p.Abandon = append(p.Abandon, o.ProcessID)
		default:
			p.Replica = o.ProcessID
		}
	}
	if len(v.Processes) == 0 && v.Disk.Missing != "" && !Superseded(a, v.Host) {
		p.Blocked = v.StartBlocker()
		return
	}
	// One process per guest: the next may not touch the disks until the previous one has exited.
	p.Spawn = len(v.Processes) == 0
}
