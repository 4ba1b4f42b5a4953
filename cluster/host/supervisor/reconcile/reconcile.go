// Package reconcile decides what a host does about a guest: which processes of the guest it starts and ends, what it tells the cluster, and
// whether it may start the guest from its own disks. Facts go in, steps come out. Nothing here looks at a file, a process or a clock; package
// supervisor does that, and so do the tests that simulate hosts.
package reconcile

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/pollux-ha/pollux/cluster/raftstate"
)

// View is all that a host knows of one guest at one moment.
type View struct {
	Host   string
	Guest  raftstate.Assignment // that the host's own log has applied
	Exists bool                 // false: the guest was deleted
	// Processes are the guest's living processes on this host: one, as a rule.
	Processes []Process
	Disk      Disk // needed where NeedsDisk says so; elsewhere Decide uses only Missing
	// Chosen says that, of the guest's hosts, this is where a replica is wanted.
	Chosen bool
	// Ahead says that the guest's replica is to move here, and that its disks come first.
	Ahead bool
	// Unfit says why this host can't run the guest: its CPU is not one that can show the guest its own.
	Unfit string
	// Order is an operator's order to start here; nil: there is none.
	Order *Order
	// Ending says that this host shuts down: nothing starts here.
	Ending bool
	// Bye says that this host, which shuts down, gives up its replicas as well.
	Bye bool
	// Waits says what the guest waits for before it starts: other guests, or another site; "": nothing.
	Waits string
	// Resumes says that, of the hosts with a suspended guest's memory, this one is to resume it.
	Resumes bool
	Image   Image
	// Booter is the host that is to boot a guest of which two have current disks; "": that of CurrentDisk.
	Booter string
	// MirrorOverdue says that the primary's exit has been in the log for raftstate.MirrorPrecedence, and that all members support a start without the mirror.
	MirrorOverdue bool
}

// Process is a data-plane process on this host.
type Process struct {
	ProcessID raftstate.ProcessID
	Ready     bool // it has said hello
	Cold      bool // it was started for a cold start, with the CPU that the guest has now, and has never been anything else
	// Moved says that this host has other replication addresses now than those on which the process listens.
	Moved bool
	// Outdated says that it has other hardware than the guest has now, or that it runs a program that an upgrade has replaced and is not being filled.
	Outdated bool
	// Resumes is the term of the suspension for which it was started; 0: it was not. Loaded says that it has read the image.
	Resumes raftstate.Term
	Loaded  bool
}

// Disk is what the marks beside the host's copy of the guest's disks say.
type Disk struct {
	State string         // "", "current", "outdated" or "inconsistent", of the worst of them
	Term  raftstate.Term // of the durable marker; 0: none
	// Unread says why the marks could not be read, as without a free file descriptor. Then they may say anything: nobody starts from the
	// disks, and nobody is told that they bear no marker.
	Unread string
	// Lost says that there may have been a marker that can't be read any more: a mark is damaged, or its disk or the whole directory is
	// gone. That does not prove that there was none.
	Lost bool
	// Missing says why a linked disk file is not the copy that the marks describe: it is gone, or shows another generation. That copy may return.
	Missing string
	// Made is the term in which the guest's directory was made anew on a host that may have held a disk of the guest before; 0: it was not.
	// Markers of that term and of earlier ones may have been lost with the old directory.
	Made raftstate.Term
	// Modified says that a disk file was written after it got the marker of the guest's CleanStop.
	Modified bool
	// Previous is the Unix time of the state to which a start rolls inconsistent disks back; zero: none was kept.
	Previous int64
}

// provesNoMarker says whether the disk can't have borne a marker of the tenure that began in a term.
func (d Disk) provesNoMarker(primaryTerm raftstate.Term) bool {
	return d.Unread == "" && !d.Lost && d.Term < primaryTerm && d.Made < primaryTerm
}

// Order is an operator's order to start from this host's disks, whatever is known of them.
type Order struct {
	Loss         string // that the operator accepts, in his words
	Operator     string
	Inconsistent bool // even if the disks' blocks are of different moments
}

// Steps is what a host should do about a guest now. What is not in it is left as it is.
type Steps struct {
	// Say are commands to propose: Disclaim, Stop, Saved, ImageLost, DiskSynced and DiskChanged, which only this host can say. Nothing else is done before they have become part of the
	// assignment.
	Say []raftstate.Command
	// Spawn wants a new process.
	Spawn bool
	// Cold says that the new process is for a cold start.
	Cold bool
	// Resumes says that the new process is to read the image of that term.
	Resumes raftstate.Term
	// Start is the cold start to propose, by a process that is ready; nil: there is none.
	Start *raftstate.Command
	// Abandon are processes that are not wanted. They are told to end, and killed if they don't in time.
	Abandon []raftstate.ProcessID
	// Stray are processes that act as a primary, or as one that has lost its guest, though the assignment gives the guest to another process
	// or to none. They end by themselves, and are killed if they don't in time.
	Stray []raftstate.ProcessID
	// Primary is this host's living primary.
	Primary raftstate.ProcessID
	// Replica is this host's living replica, or the process that is to become one.
	Replica raftstate.ProcessID
	// Left says that the guest has other hosts now: nothing of it runs here any more.
	Left bool
	// Blocked says why a guest that should run can't be started here; "" where that is not the question.
	Blocked string
}

// Boots reports whether the steps begin a cold boot or a resume.
func (p Steps) Boots() bool { return p.Spawn && (p.Cold || p.Resumes != 0) }

func (v View) lives(p raftstate.ProcessID) bool {
	return slices.ContainsFunc(v.Processes, func(o Process) bool { return o.ProcessID == p })
}

// NeedsDisk says whether Decide looks at Disk.
func (v View) NeedsDisk() bool {
	a := v.Guest
	return v.Exists && (a.Mode == raftstate.Stopped || len(a.Unproven) > 0 || len(a.Gone) > 0 || len(v.Processes) == 0)
}

// Decide says what a host does about a guest.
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
	if p.Say = v.disclaims(); len(p.Say) > 0 {
		return p
	}
	if p.Say = v.diskNews(); len(p.Say) > 0 {
		return p
	}
	allGone := a.Runs() && a.IsGone(a.Primary) && (a.Mode == raftstate.Solo || a.IsGone(a.Replica))
	switch {
	case a.Suspended.Stands():
		v.suspended(&p)
	case a.Mode == raftstate.Stopped || allGone:
		v.idle(&p, allGone)
	case v.MirrorOverdue && a.CanStartWithoutMirror(v.Host) && a.Desired == raftstate.DesiredRunning && v.Bars() == "":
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

// disclaims are the commands that this host owes the cluster. They say that processes on which the assignment counts have ended here, and that
// the disk here bears no marker of a tenure for which one is looked for.
func (v View) disclaims() []raftstate.Command {
	a := v.Guest
	var say []raftstate.Command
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
		if p.Host != v.Host || v.lives(p) {
			continue
		}
		role := p == a.Primary && a.Runs() || p == a.Replica && a.Mode == raftstate.Protected
		if role && !a.IsGone(p) || unmarked(p) {
			say = append(say, raftstate.Command{Kind: raftstate.Disclaim, Guest: a.Guest, Term: a.Term, By: p, NoMarker: unmarked(p), Reason: "the process has exited"})
		}
	}
	return say
}

// idle: nobody runs the guest, and nobody is to take over.
func (v View) idle(p *Steps, allGone bool) {
	a := v.Guest
	others := func(keep func(Process) bool) {
		for _, o := range v.Processes {
			if o.ProcessID == a.Primary || o.ProcessID == a.CleanStop.Replica {
				p.Stray = append(p.Stray, o.ProcessID) // it stops, and ends
			} else if !keep(o) {
				p.Abandon = append(p.Abandon, o.ProcessID)
			}
		}
	}
	if a.Desired != raftstate.DesiredRunning && v.Order == nil {
		if allGone && a.Primary.Host == v.Host {
			p.Say = []raftstate.Command{{Kind: raftstate.Stop, Guest: a.Guest, Term: a.Term, By: a.Primary, Reason: "its processes have exited, and it is meant to be stopped"}}
		}
		others(func(Process) bool { return false })
		return
	}
	if v.Ending {
		p.Blocked = v.Host + " is shutting down; the guest starts again when it is back"
		others(func(Process) bool { return false })
		return
	}
	why := cmp.Or(v.Bars(), v.yields())
	if v.Unfit != "" && (why == "" || v.Order != nil) {
		p.Blocked = v.Unfit
		others(func(Process) bool { return false })
		return
	}
	if v.Order != nil && v.Disk.State == "inconsistent" && !v.Order.Inconsistent && v.Disk.Previous == 0 {
		p.Blocked = why + ": its blocks are from different points in time. Restore a backup, or add --accept-inconsistent to the start command"
		others(func(o Process) bool { return true })
		return
	}
	if why != "" && (v.Order == nil || v.Disk.Unread != "") {
		p.Blocked = why
		// Whoever starts it will want a replica: a process without an image may stay for that.
		others(func(o Process) bool { return true })
		return
	}
	others(func(o Process) bool { return o.Cold })
	if v.Waits != "" && v.Order == nil {
		p.Blocked = v.Waits
		return
	}
	if len(p.Stray)+len(p.Abandon) > 0 {
		return // one process a guest: the disks have one writer
	}
	i := slices.IndexFunc(v.Processes, func(o Process) bool { return o.Cold })
	switch {
	case i < 0:
		p.Spawn, p.Cold = true, true
	case v.Processes[i].Ready:
		p.Start = &raftstate.Command{Kind: raftstate.Start, Guest: a.Guest, Term: a.Term, By: v.Processes[i].ProcessID, MarkerTerm: v.Disk.Term}
		if v.Order != nil {
			p.Start.AcceptLoss, p.Start.Operator = v.Order.Loss, v.Order.Operator
		}
	}
}

// Bars says why this host may not start the guest from its disks; "": it may.
func (v View) Bars() string {
	a := v.Guest
	if !a.Spec.KeepsState() {
		if a.CurrentDisk.Host != v.Host {
			return fmt.Sprintf("%s starts it", a.CurrentDisk.Host)
		}
		return ""
	}
	if v.Disk.Unread != "" {
		return "the state of this host's disk copy can't be read: " + v.Disk.Unread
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
		case c.ProcessID.Host == v.Host && (v.Disk.Lost || c.Term <= v.Disk.Made):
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

// runsHere: the primary is one of this host's processes.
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

// runsElsewhere: another host has the primary.
func (v View) runsElsewhere(p *Steps) {
	a := v.Guest
	here := a.Mode == raftstate.Protected && a.Replica.Host == v.Host
	// A replica that has ended is named until its primary goes solo, which may take a while. Its successor waits for that.
	named := here && !a.IsGone(a.Replica)
	next := a.Mode == raftstate.Solo || here && !named
	if next && v.Unfit != "" {
		p.Blocked = v.Unfit
	}
	// The process that takes the disks ahead is the one that is filled afterwards.
	ahead := v.Ahead && a.Mode == raftstate.Protected && !here
	// A replica that writes to a file which is no longer its disk would lose everything at its exit. Its successor resyncs the new file.
	replaced := named && v.Disk.Missing != "" && !a.IsGone(a.Primary)
	if v.Bye || replaced || !named && !(next && v.Chosen) && !ahead {
		for _, o := range v.Processes {
			p.Abandon = append(p.Abandon, o.ProcessID)
		}
		return
	}
	for _, o := range v.Processes {
		switch {
		case named && o.ProcessID != a.Replica, !p.Replica.IsZero(), !named && (o.Moved || o.Outdated):
			p.Abandon = append(p.Abandon, o.ProcessID)
		default:
			p.Replica = o.ProcessID
		}
	}
	if len(v.Processes) == 0 && v.Disk.Missing != "" && !Superseded(a, v.Host) {
		p.Blocked = v.Bars()
		return
	}
	// One process a guest: before the last one has ended, the next may not touch the disks.
	p.Spawn = len(v.Processes) == 0
}
