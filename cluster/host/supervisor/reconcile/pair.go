package reconcile

import (
	"slices"
	"time"

	"github.com/pollux-ha/pollux/cluster/ipc"
	"github.com/pollux-ha/pollux/cluster/raftstate"
)

const (
	// MirrorWait is how long a start waits for the process of a responding host that has, or is flushing, equal disks.
	MirrorWait = 10 * time.Second
	// CopyWait is how long it waits for disks that have to be copied first.
	CopyWait = 3 * time.Second
)

// Pair names the two hosts that work together on a stopped guest: to copy its disks, or to start it mirrored. The
// source begins with a process, and the target follows when it sees that.
type Pair struct {
	Source string // copies the disks, or starts the guest
	Target string // has or gets the second copy; "" if no host can now, or there is nothing to do
	// Remote is the new process on the other of the two hosts, or zero if none is known.
	Remote ipc.Peer
	// RemoteUnchangedSince is its ipc.Status.UnchangedSince.
	RemoteUnchangedSince raftstate.Term
	// RemoteFull is its ipc.Status.AheadFull.
	RemoteFull string
}

// CopyState is the progress of the copy that a process sends in the guest's current term.
type CopyState int

const (
	NoCopy CopyState = iota
	Sending
	Sent
)

// SourcesCopy reports whether this host should copy the disks of a guest that is meant to stay stopped, when it is the
// guest's turn.
func (v View) SourcesCopy() bool {
	a := v.Guest
	sending := slices.ContainsFunc(v.Processes, func(o Process) bool { return o.Copy == Sending }) // its last step follows DiskSynced
	return v.Pair.Source == v.Host && a.Desired != raftstate.DesiredRunning && a.CanCopy() == "" && v.available() && v.StartBlocker() == "" &&
		(v.Pair.Target != "" || sending && a.SecondDisk() != "")
}

// targeted reports whether another host is waiting for a process here.
func (v View) targeted() bool {
	return v.Pair.Target == v.Host && !v.Pair.Remote.ProcessID.IsZero() && v.available() && v.Disk.Missing == "" && v.Disk.ReadError == "" && len(v.imageReports()) == 0
}

func (v View) available() bool {
	return v.StartRequest == nil && !v.ShuttingDown && !v.Held && v.Unfit == ""
}

// keepOne provides a single process without a role, and returns it once it is ready.
func (v View) keepOne(p *Steps) (kept Process, ready bool) {
	a := v.Guest
	for _, o := range v.Processes {
		switch {
		case a.Suspended.Writes(o.ProcessID):
		case o.ProcessID == a.Primary || o.ProcessID == a.CleanStop.Replica:
			p.Stray = append(p.Stray, o.ProcessID)
		case o.Outdated || o.AddressChanged || o.Resumes != 0 || !kept.ProcessID.IsZero():
			p.Abandon = append(p.Abandon, o.ProcessID)
		default:
			kept = o
		}
	}
	p.Spawn = len(v.Processes) == 0
	return kept, kept.Ready && len(v.Processes) == 1
}

// copyDisks takes the next step of the copy from process o.
func (v View) copyDisks(p *Steps, o Process) {
	switch a, to := v.Guest, v.Pair.Target; {
	case v.Pair.Remote.ProcessID.IsZero() || !o.Pairs || a.SecondDisk() != "" || a.CanCopy() != "":
	case a.AwaitsCopy(to):
		p.Copy = o.ProcessID
	default:
		p.Propose = []raftstate.Command{{Kind: raftstate.BeginCopy, Guest: a.Guest, Term: a.Term, By: o.ProcessID, Other: raftstate.ProcessID{Host: to}}}
	}
}

// addMirror completes the Start of process o with a mirror, or postpones it for a limited time until there is one.
func (v View) addMirror(p *Steps, o Process) {
	a, pair := v.Guest, v.Pair
	if pair.Source != v.Host || pair.Target == "" || v.StartRequest != nil || !o.Pairs {
		return
	}
	equal, wait := a.OtherDisk(v.Host) == pair.Target, CopyWait
	if equal || a.CleanStop.Replica.Incarnation != 0 && o.Copy == NoCopy {
		wait = MirrorWait
	}
	switch unchanged := o.UnchangedSince == a.CleanStop.Term; {
	case equal && o.Copy != Sending && unchanged && pair.RemoteUnchangedSince == a.CleanStop.Term:
		p.Start.Mirror = pair.Remote.ProcessID
	case equal && o.Copy == NoCopy && (!unchanged || !pair.Remote.ProcessID.IsZero()): // only a resync can tell whether they are still equal
	case !equal && a.CanCopy() != "" && a.CleanStop.Term == 0:
	case o.Waited < wait:
		p.Start = nil
		v.copyDisks(p, o)
	}
}
