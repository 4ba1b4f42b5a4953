// Package health determines a guest's state, the reasons for it, since when they apply, and their remedies.
//
// It is pure, and the only place that decides this. Code that shows a guest or raises an alarm for one (the API, the
// command line, the event log) collects Facts and repeats the result. The facts are the live processes, the responding
// members, and what both report (ipc.Fact, Host.Note). An assignment shows which process may run a guest, never that
// one does.
//
// "Protected" means that a failover would succeed now. To add a reason why it would fail: if one host is the cause, put
// a Reason into Host.Obstacles; otherwise add a field to Facts and a check to failoverBlockers. Either needs a row in
// the table test. A condition that a process detects is a kind of ipc.Fact, with its text in describe.go.
package health

import (
	"fmt"
	"slices"
	"strings"

	"github.com/pollux-ha/pollux/cluster/images"
	"github.com/pollux-ha/pollux/cluster/ipc"
	"github.com/pollux-ha/pollux/cluster/placement/eligibility"
	"github.com/pollux-ha/pollux/cluster/raftstate"
	"github.com/pollux-ha/pollux/internal/textfmt"
)

// The states of a guest, for users and scripts.
const (
	Stopped     = "stopped"
	Stopping    = "stopping"
	Suspending  = "suspending"     // it is paused, and its memory is being saved
	Suspended   = "suspended"      // a host has its memory in a file, and can resume it
	Starting    = "starting"       // it should run, and a host is about to start it
	Solo        = "solo"           // it runs, and has no replica
	Syncing     = "syncing"        // solo, while a replica is being synchronized
	Deciding    = "deciding"       // it waits for Raft's decision
	Switching   = "switching"      // the roles are being exchanged
	Protected   = "protected"      // it runs, and a failover would succeed now
	Mirrored    = ipc.ModeMirrored // it runs, and a failover would now restart it from the replica's disks
	Unprotected = "unprotected"    // it runs and has a replica, but a failover would fail now
	Crashed     = "crashed"        // it is paused after a crash, or crashes at every boot; only in Health.Reported
	Down        = "down"           // it should run, but no responding host runs it or is about to
	Lost        = "lost"           // like Down, and no reachable disk copy is known to be current
	Unknown     = "unknown"        // no responding host runs it, but this member has no quorum, so others may know better
)

// States lists all states.
var States = []string{Stopped, Stopping, Suspending, Suspended, Starting, Solo, Syncing, Deciding, Switching, Protected, Mirrored, Unprotected, Crashed, Down, Lost, Unknown}

// Reason is one reason why a guest is not in its desired state.
type Reason struct {
	Code   string `json:"code"`           // stable and machine-readable
	Host   string `json:"host,omitempty"` // where the cause is; empty if it is not on one host
	Text   string `json:"text"`
	Remedy string `json:"remedy,omitempty"` // what to do about it
	// Since is when it began, by the clock of the reporting host, or zero if unknown.
	Since ipc.Timestamp `json:"since,omitzero"`
}

// text formats the reason as one line, optionally with the remedy.
func (r Reason) text(remedy bool) string {
	r.Text = strings.ReplaceAll(r.Text, "\n", "; ")
	var more []string
	if !r.Since.IsZero() {
		more = append(more, "since "+r.Since.String())
	}
	if remedy && r.Remedy != "" {
		more = append(more, r.Remedy)
	}
	if len(more) == 0 {
		return r.Text
	}
	return r.Text + " (" + strings.Join(more, "; ") + ")"
}

// Codes of reasons.
const (
	NoMajority       = "no-majority"    // without the guest's host, too few voters are left to decide a failover
	HostSilent       = "host-silent"    // a host's daemon does not respond
	ReplicaEnded     = "replica-ended"  // the replica's process has exited
	HostShuttingDown = "host-ends"      // a host is being shut down
	NetworkLost      = "network-lost"   // the replica's host has lost a network of the guest
	VLANMissing      = "vlan-missing"   // test frames in a network of the guest do not pass between its hosts
	NICSilent        = "card-silent"    // a NIC of the guest is cut off on the replica's host
	NoSpace          = "no-room"        // the replica's disks, or a Raft log that a failover needs, are out of space
	ReplicaLag       = "replica-lag"    // the replica's disks are seconds behind what it has acknowledged
	NotRunning       = "nobody-runs-it" // the process that ran the guest has exited or is unreachable
	NoCopy           = "no-copy"        // a host responds, and reports why it can't hold the replica
	NoDisk           = "no-disk"        // the current disk copy is on a host that does not respond
	NoMemory         = "no-memory"      // the saved memory is on hosts that don't respond
	NotStarted       = "not-started"    // the host that should start the guest reports why it can't
	NoStream         = "no-stream"      // the primary can't reach the replica, or is rejected by it
	ReplicaOff       = "replica-off"    // the replica was slow or dropped, and is not used for a while
	Undecided        = "undecided"      // the guest waits for Raft's decision
	HostFault        = "host-fault"     // the guest's host can't run it any more
	PageLost         = "page-lost"      // a damaged page of the guest's memory keeps it from being mirrored
	HostFenced       = "host-fenced"    // the replica's host is being switched off by another member
	NoMedium         = "no-medium"      // the replica's host lacks the medium in the guest's drive
	Unfit            = "unfit"          // the replica's host could not continue the guest
	Restarting       = "restarting"     // the guest has failed over to its mirror, and is not up yet
	CrashPaused      = "crash-paused"   // the guest is paused after a crash
	CrashLoop        = "crash-loop"     // the guest fails at every boot
	OneHost          = "one-host"       // the guest has no second host
)

// Facts are a snapshot of what one member knows about one guest.
type Facts struct {
	Guest raftstate.Assignment
	// Hosts are the responding members, by name. One that has been silent only briefly is included, with its last
	// report.
	Hosts map[string]Host
	// Silent holds since when each unresponsive member has been silent, if known.
	Silent map[string]ipc.Timestamp
	// Voters are the Raft voters, whether they respond or not.
	Voters []string
}

// Host is the part of a daemon's report that concerns the guest.
type Host struct {
	Processes []Process // the guest's live processes there
	// Stale is true if the report may predate the guest's last change, so a process that it lacks may be alive.
	Stale bool
	// Note is what keeps the guest from its desired state on that host, and NoteSince is when that began.
	Note      string
	NoteSince ipc.Timestamp
	// Forced is why the guest was forced off there.
	Forced string
	// ShuttingDown is true if the host is shutting down, and is moving or stopping its guests.
	ShuttingDown bool
	// LogFull is true if its Raft log can't be written for lack of disk space.
	LogFull bool
	// Obstacles are reasons why the guest could not continue there after a failover now.
	Obstacles []Reason
	// Missing is why a disk file there is not the copy that the host has recorded.
	Missing string
	// Imported is true if it has an image for a guest in term 0.
	Imported bool
	// Inconsistent is set while its disk copy is inconsistent.
	Inconsistent *Inconsistent
}

// Process is a data-plane process. Status is nil until its first report.
type Process struct {
	ProcessID raftstate.ProcessID
	Status    *ipc.Status
	Mirrors   bool // it supports mirror mode
}

// IsDown reports whether state means that, as far as the queried member knows, no host runs the guest or is about to.
func IsDown(state string) bool { return state == Down || state == Lost || state == Unknown }

// Health is the evaluated state of a guest.
type Health struct {
	State string
	// Detail explains in one sentence why the guest is not in its desired state and since when, or what it waits for.
	Detail string
	// Reasons are why the guest does not run, or could not fail over now, the most important first.
	Reasons []Reason
	// Against are all reasons why a failover would fail now. For a guest without a replica they include not only what
	// keeps the replica away, but also what would block a failover afterwards.
	Against []Reason
	// Restart is set from a failover to a mirror until the guest is up again.
	Restart *Reason
	// Unreachable is set while the guest runs on a host that has lost one of its networks.
	Unreachable *Reason
	// Crash is set while the guest is paused after a crash, or crashes at every boot.
	Crash *Reason
	// Copy is set while a mirrored guest's memory is being copied.
	Copy *MemoryCopy
	// OneCopy is set while a guest that is meant to be stopped has current disks on only one of its hosts. DiskCopy is
	// set while they are being copied.
	OneCopy  *Reason
	DiskCopy *ipc.Preseed

	activity string // what is happening now, if there are no Reasons
}

// liveness is what is known about whether a process is alive.
type liveness int

const (
	exited liveness = iota
	silent          // its host does not respond
	alive
)

func (f *Facts) liveness(p raftstate.ProcessID) liveness {
	h, answers := f.Hosts[p.Host]
	switch {
	case p.IsZero() || f.Guest.IsGone(p):
		return exited
	case !answers:
		return silent
	case h.Stale || f.process(p) != nil:
		return alive
	}
	return exited
}

func (f *Facts) process(p raftstate.ProcessID) *Process {
	ps := f.Hosts[p.Host].Processes
	if i := slices.IndexFunc(ps, func(o Process) bool { return o.ProcessID == p }); i >= 0 {
		return &ps[i]
	}
	return nil
}

// reportedMode returns the mode that a process reports for the guest's current term, or "".
func (f *Facts) reportedMode(p raftstate.ProcessID) string {
	if o := f.process(p); o != nil && o.Status != nil && o.Status.Term == f.Guest.Term {
		return o.Status.Mode
	}
	return ""
}

// votes returns the voters' votes without one host.
func (f *Facts) votes(without string) eligibility.Votes {
	all := make(eligibility.Votes, 0, len(f.Voters))
	for _, v := range f.Voters {
		_, answers := f.Hosts[v]
		all = append(all, eligibility.Vote{Name: v, Responding: answers})
	}
	return all.Without(without)
}

// majority reports whether a quorum of voters responds without one host.
func (f *Facts) majority(without string) bool { return f.votes(without).HasQuorum() }

// Evaluate returns the health of a guest.
func Evaluate(f Facts) Health {
	h := Health{State: f.state(), Restart: f.restart(), Unreachable: f.unreachable(), Crash: f.crash(), Copy: f.memoryCopy(), OneCopy: f.oneCopy(), DiskCopy: f.diskCopy()}
	switch h.State {
	case Protected, Mirrored:
		if h.Reasons = f.failoverBlockers(); len(h.Reasons) > 0 {
			h.State = Unprotected
		}
	case Solo:
		h.Reasons = f.causes(f.noReplicaReasons())
	case Syncing, Switching:
		h.Reasons = f.causes(nil)
	case Deciding:
		if !f.majority("") {
			h.Reasons = []Reason{f.noMajority("")}
		}
		h.Reasons = f.causes(h.Reasons)
	case Starting:
		h.Reasons = f.blocked()
	case Down, Lost, Unknown:
		h.Reasons = f.down(h.State)
	case Stopping:
		if f.liveness(f.Guest.Primary) == silent {
			h.Reasons = []Reason{f.hostSilent(f.Guest.Primary.Host, "which ran the guest last")}
		}
	}
	if host := f.Guest.Primary.Host; f.liveness(f.Guest.Primary) == alive && f.Guest.Runs() && f.Hosts[host].ShuttingDown {
		h.Reasons = append([]Reason{{Code: HostShuttingDown, Host: host, Text: host + " is shutting down: the guest moves to its replica, or stops"}}, h.Reasons...)
	}
	if len(h.Reasons) == 0 {
		h.activity = f.activity(h.State)
	}
	if h.Detail = f.detail(h); h.OneCopy != nil && !f.Guest.Suspended.Active() { // that names the hosts already
		h.Detail = strings.TrimPrefix(h.Detail+"; "+h.OneCopy.Text, "; ")
	}
	h.Against = f.against(h)
	return h
}

// state returns the guest's state, disregarding what would block a failover.
func (f *Facts) state() string {
	a := f.Guest
	primary, replica := f.liveness(a.Primary), f.liveness(a.Replica)
	switch {
	case a.Suspended.Active():
		return f.suspendedState()
	case a.Mode == raftstate.Stopped && a.Desired != raftstate.DesiredRunning:
		return Stopped
	case a.Mode == raftstate.Stopped, primary == exited && replica == exited && a.Desired == raftstate.DesiredRunning:
		return f.startState()
	case primary == exited && a.Mode == raftstate.Protected && replica == alive:
		return Deciding
	case a.Desired == raftstate.DesiredStopped, a.Reboot && primary == alive:
		return Stopping
	case primary == exited, primary == silent && replica != alive:
		// A replica whose daemon is down takes over when that is back. Until then the guest does not run.
		if !f.majority("") {
			return Unknown
		}
		return Down
	case f.primaryFact(ipc.FactAwaitsBoot) != nil:
		return Starting
	case f.reportedMode(a.Replica) == Deciding:
		return Deciding // the replica has lost its primary, and requests a failover
	}
	// If the replica does not miss its primary, the primary is alive, whatever the state of its daemon.
	switch mode := f.reportedMode(a.Primary); mode {
	case Syncing, Deciding, Switching:
		return mode
	}
	return string(a.ReportedMode())
}

// startState returns the state of a guest that should run but has no processes. Normally the host with its current disk
// is about to start it.
func (f *Facts) startState() string {
	a := f.Guest
	if !f.majority("") {
		return Unknown
	}
	if f.missingHost() != "" {
		return Lost
	}
	if _, answers := f.Hosts[a.BootHost(f.answers)]; answers {
		return Starting
	}
	refused, answer := false, false
	for _, name := range a.Spec.Hosts {
		h, answers := f.Hosts[name]
		answer = answer || answers
		refused = refused || h.Note != ""
	}
	if refused || !answer {
		return Lost
	}
	return Starting
}

// failoverBlockers returns the reasons why a failover would fail now.
func (f *Facts) failoverBlockers() []Reason {
	a := f.Guest
	var all []Reason
	if !f.majority(a.Primary.Host) {
		all = append(all, f.noMajority(a.Primary.Host))
	}
	switch f.liveness(a.Replica) {
	case silent:
		all = append(all, f.hostSilent(a.Replica.Host, "which holds the guest's replica"))
	case exited:
		all = append(all, Reason{
			Code: ReplicaEnded, Host: a.Replica.Host, Text: fmt.Sprintf("the guest's replica on %s has exited", a.Replica.Host),
			Remedy: fmt.Sprintf("%s starts a new one automatically; if it does not, check its daemon's log", a.Replica.Host),
		})
	}
	if p := f.process(a.Replica); p != nil && p.Status != nil && p.Status.NoRoom != "" {
		all = append(all, Reason{
			Code: NoSpace, Host: a.Replica.Host, Text: fmt.Sprintf("a failover to %s would wait for disk space: %s", a.Replica.Host, p.Status.NoRoom), Remedy: "free up disk space there",
		})
	}
	if p := f.process(a.Replica); p != nil && p.Status != nil {
		for _, t := range findings(p.Status) {
			if t.Code == ReplicaLag {
				all = append(all, t.Reason)
			}
			if t.Code == NoMedium {
				if len(images.InDrives(a.Spec.CDROM)) > 0 {
					t.Remedy = "wait for the copy, whose progress `pollux image list` shows"
				}
				t.Remedy += fmt.Sprintf(", or empty the drive with `pollux guest cdrom %s --eject`", textfmt.Shell(a.Guest))
				if a.Spec.CDROM.Second.Medium != "" {
					t.Remedy += " (for the second drive, add --drive 1)"
				}
				all = append(all, t.Reason)
			}
		}
	}
	if f.liveness(a.Primary) == silent {
		// The guest would need that daemon to continue without its replica.
		all = append(all, f.hostSilent(a.Primary.Host, "on which the guest runs"))
	}
	return slices.Concat(all, f.fullLogs(), f.Hosts[a.Replica.Host].Obstacles)
}

// fullLogs names the members whose Raft log a failover would wait for: the replica's host, and voters that the quorum needs.
func (f *Facts) fullLogs() (all []Reason) {
	a := f.Guest
	var full []string
	for name, h := range f.Hosts {
		if h.LogFull && name != a.Primary.Host {
			full = append(full, name)
		}
	}
	slices.Sort(full)
	for _, name := range full {
		if name == a.Replica.Host || slices.Contains(f.Voters, name) && !f.votes(a.Primary.Host).Without(full...).HasQuorum() {
			all = append(all, Reason{
				Code: NoSpace, Host: name, Text: fmt.Sprintf("a failover would wait for disk space for the Raft log on %s", name), Remedy: "free up space in its state_dir",
			})
		}
	}
	return all
}

// against computes Health.Against: the reasons, plus, for a guest without a replica, what would block a failover once
// it has one.
func (f *Facts) against(h Health) []Reason {
	a := f.Guest
	if CanFailOver(h.State) || h.State == Unprotected || IsInactive(h.State) || IsDown(h.State) || len(a.Spec.Hosts) < 2 {
		return h.Reasons
	}
	all := slices.Clone(h.Reasons)
	add := func(more ...Reason) {
		for _, r := range more {
			if !slices.ContainsFunc(all, func(o Reason) bool { return o.Code == r.Code && o.Host == r.Host }) {
				all = append(all, r)
			}
		}
	}
	if a.Primary.Host != "" && !f.majority(a.Primary.Host) {
		add(f.noMajority(a.Primary.Host))
	}
	var obstacles []Reason
	for _, name := range a.Spec.Hosts {
		o, answers := f.Hosts[name]
		switch {
		case name == a.Primary.Host || !answers:
		case len(o.Obstacles) == 0 && o.Note == "":
			return all // this host could take over
		default:
			obstacles = append(obstacles, o.Obstacles...)
		}
	}
	add(obstacles...)
	return all
}

// noReplicaReasons returns why none of the guest's other hosts can hold its replica, or nil if one is about to.
func (f *Facts) noReplicaReasons() (all []Reason) {
	a := f.Guest
	if len(a.Spec.Hosts) < 2 {
		return []Reason{{Code: OneHost, Text: "it has no second host"}}
	}
	for _, name := range a.Spec.Hosts {
		if name == a.Primary.Host {
			continue
		}
		if h, answers := f.Hosts[name]; answers {
			if h.Note == "" {
				return nil
			}
			all = append(all, Reason{Code: NoCopy, Host: name, Text: name + ": " + h.Note, Since: h.NoteSince})
			continue
		}
		r := f.hostSilent(name, "which is to hold the guest's replica")
		r.Remedy += fmt.Sprintf(", or give the guest another host (`pollux guest hosts %s %s,NEW`)", textfmt.Shell(a.Guest), textfmt.Shell(a.Primary.Host))
		all = append(all, r)
	}
	return all
}

func (f *Facts) hostSilent(host, what string) Reason {
	return Reason{
		Code: HostSilent, Host: host, Since: f.Silent[host], Text: fmt.Sprintf("the daemon of %s, %s, is not responding", host, what),
		Remedy: fmt.Sprintf("start it on %s (`systemctl start pollux`), or repair that host or its network", host),
	}
}

func (f *Facts) noMajority(without string) Reason {
	votes := f.votes(without)
	there := votes.Names(true)
	r := Reason{Code: NoMajority, Remedy: "bring the missing voters back"}
	who := "none"
	if len(there) > 0 {
		who = "only " + strings.Join(there, " and ")
	}
	r.Text = fmt.Sprintf("quorum needs %d of %d voters, and %s would remain", votes.Needed(), len(votes), who)
	if without != "" {
		r.Text = fmt.Sprintf("without %s there is no quorum: %s", without, r.Text)
	}
	if len(f.Voters) < 3 {
		r.Remedy = "add a witness (`pollux token NAME --role witness`)"
	}
	return r
}

// down returns why a guest that should run does not, with the command that starts it as the remedy.
func (f *Facts) down(state string) []Reason {
	a := f.Guest
	var all []Reason
	if !f.majority("") {
		all = append(all, f.noMajority(""))
	}
	if s := a.Suspended; s.Active() {
		switch i := slices.IndexFunc(s.ImageHosts(), f.answers); {
		case i < 0:
			all = append(all, f.unreachedMemory())
		case state == Lost:
			r := f.missingReason(s.ImageHosts()[i])
			r.Remedy += fmt.Sprintf("run `pollux guest discard-memory %s`, and then choose a disk copy or a backup", textfmt.Shell(a.Guest))
			all = append(all, r)
		}
		return all
	}
	if host := f.missingHost(); host != "" && state == Lost {
		return append(all, f.missingCopy(host))
	}
	if a.Runs() {
		for _, p := range []raftstate.ProcessID{a.Primary, a.Replica} {
			did := map[bool]string{true: "ran it last", false: "held its replica"}[p == a.Primary]
			switch {
			case p.IsZero():
			case f.liveness(p) == silent:
				all = append(all, Reason{Code: NotRunning, Host: p.Host, Text: fmt.Sprintf("%s %s and is not responding", p.Host, did), Since: f.Silent[p.Host]})
			case f.liveness(p) == exited:
				all = append(all, Reason{Code: NotRunning, Host: p.Host, Text: fmt.Sprintf("%s %s, and its process has exited", p.Host, did)})
			}
		}
	}
	if _, answers := f.Hosts[a.BootHost(f.answers)]; !answers && a.CurrentDisk.Host != "" && (state == Lost || !a.Runs()) {
		all = append(all, Reason{
			Code: NoDisk, Host: a.CurrentDisk.Host, Text: fmt.Sprintf("its current disk is on %s, which is not responding", a.CurrentDisk.Host), Since: f.Silent[a.CurrentDisk.Host],
		})
	}
	if i := slices.IndexFunc(all, func(r Reason) bool { return r.Code != NoMajority }); i >= 0 && state != Unknown {
		all[i].Remedy = f.startRemedy()
	}
	return all
}

// startRemedy explains how a guest that is down starts again: automatically when a host is back, or by a command, and
// what that may lose.
func (f *Facts) startRemedy() string {
	a := f.Guest
	var off, here []string
	for _, name := range a.Spec.Hosts {
		if _, answers := f.Hosts[name]; answers {
			here = append(here, name)
		} else {
			off = append(off, name)
		}
	}
	if len(off) == 0 {
		return ""
	}
	back := fmt.Sprintf("bring %s back, daemon included: the guest then continues automatically", strings.Join(off, " and "))
	if len(here) == 0 {
		return back
	}
	host := here[max(0, slices.IndexFunc(here, func(name string) bool { return !f.Hosts[name].Inconsistent.unusable() }))]
	if slices.Contains(here, a.CurrentDisk.Host) {
		host = a.CurrentDisk.Host
	}
	if f.Hosts[host].Inconsistent.unusable() {
		return fmt.Sprintf("%s. If that is impossible, restore a backup: the disk copy on %s is inconsistent, so --accept-loss alone does not start it. "+
			"Adding --accept-inconsistent does, with blocks from different times", back, host)
	}
	if a.CanStartWithoutMirror(host) {
		back = fmt.Sprintf("%s starts it without its mirror after %v, if its disks are current and all members are upgraded. Otherwise %s", host, raftstate.MirrorPrecedence, back)
	}
	argv := []string{"pollux", "guest", "start", a.Guest, "--host", host}
	for _, p := range a.ProcessIDs() {
		if p.Host != host && !p.IsZero() && !a.IsGone(p) {
			argv = append(argv, "--host-off", p.Host)
		}
	}
	return fmt.Sprintf("%s. If that is impossible and %s is certainly powered off: `%s --accept-loss REASON` starts it from the disk of %s, and %s",
		back, strings.Join(off, " and "), textfmt.Shell(argv...), host, f.loss(host))
}

// loss describes what a start from a host's disk may lose.
func (f *Facts) loss(host string) string {
	a := f.Guest
	switch {
	case !a.Spec.HasWritableDisk():
		return "the guest keeps nothing on its disks"
	case f.Hosts[host].Inconsistent != nil:
		return f.Hosts[host].Inconsistent.Loss(host)
	case f.Hosts[host].Missing != "":
		return fmt.Sprintf("everything that the guest wrote after the date of the file on %s is lost", host)
	case host == a.CurrentDisk.Host && len(a.Unproven) == 0:
		return "no flushed write is lost"
	case a.Mode == raftstate.Protected:
		return "what the guest wrote in the last moments before the outage may be lost"
	}
	return fmt.Sprintf("everything that the guest wrote since %s held its replica is lost", host)
}

// Sentence explains why the guest is not in its desired state, since when, and what to do. It is empty if all is well.
func (h Health) Sentence() string {
	var texts []string
	for _, r := range h.Reasons {
		texts = append(texts, r.text(true))
	}
	return strings.Join(texts, "; ") + h.activity
}

// Alarm returns the text of the guest's alarm, or "" if no action is needed.
func (h Health) Alarm(a raftstate.Assignment) string {
	what, why := h.problem(a), h.Sentence()
	if what == "" || why == "" {
		return what
	}
	return what + ": " + why
}

// TextAndRemedy is like Alarm, but returns the remedy separately.
func (h Health) TextAndRemedy(a raftstate.Assignment) (text, remedy string) {
	var whys, remedies []string
	for _, r := range h.Reasons {
		whys = append(whys, Reason{Text: r.Text}.text(false))
		if r.Remedy != "" && !slices.Contains(remedies, r.Remedy) {
			remedies = append(remedies, r.Remedy)
		}
	}
	text = h.problem(a)
	if why := strings.Join(whys, "; ") + h.activity; text != "" && why != "" {
		text += ": " + why
	}
	return text, strings.Join(remedies, "; ")
}

// problem returns a message if a guest that should run does not, or would not survive the loss of its host, and ""
// otherwise.
func (h Health) problem(a raftstate.Assignment) string {
	switch {
	case a.Desired != raftstate.DesiredRunning:
		return ""
	case h.State == Lost:
		return fmt.Sprintf("guest %s can't be started automatically", a.Guest)
	case h.State == Down:
		return fmt.Sprintf("guest %s is down", a.Guest)
	case h.State == Unknown:
		return fmt.Sprintf("the state of guest %s is unknown to this member", a.Guest)
	case AsConfigured(&a, h.State):
	case a.Spec.Mode == raftstate.Mirror && len(a.Spec.Hosts) > 1:
		return fmt.Sprintf("guest %s is not mirrored (%s)", a.Guest, h.State)
	case len(a.Spec.Hosts) > 1, h.State == Starting && len(h.Reasons) > 0:
		return fmt.Sprintf("guest %s is not protected (%s)", a.Guest, h.State)
	}
	return ""
}
