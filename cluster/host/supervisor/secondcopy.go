package supervisor

import (
	"cmp"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/pollux-ha/pollux/cluster/host/supervisor/process"
	"github.com/pollux-ha/pollux/cluster/host/supervisor/reconcile"
	"github.com/pollux-ha/pollux/cluster/ipc"
	"github.com/pollux-ha/pollux/cluster/raftstate"
)

const (
	// maxCopies is how many stopped guests a host copies at once. Each needs a process on both hosts.
	maxCopies = 4
	// copyInterval is how often a guest that waits to be copied is checked. After a clean stop, the copy waits as
	// long for the replica's report that it has the disks already.
	copyInterval = 3 * time.Second
	// copyTimeout is how long a copy may make no progress before it makes way for others. It is tried again after
	// copyRetryDelay.
	copyTimeout    = 2 * time.Minute
	copyRetryDelay = 10 * time.Minute
)

// copyTurns limits the background copies of a host.
type copyTurns struct {
	mu      sync.Mutex
	holders map[string]bool
}

// set takes or returns a guest's turn, and reports whether the guest has one.
func (t *copyTurns) set(guest string, wanted bool) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.holders == nil {
		t.holders = map[string]bool{}
	}
	if delete(t.holders, guest); wanted && len(t.holders) < maxCopies {
		t.holders[guest] = true
	}
	return t.holders[guest]
}

// backgroundCopy is the state of copying a guest that stays stopped.
type backgroundCopy struct {
	wanted      bool
	interrupted bool      // other work has the disks
	hurry       bool      // an operator has asked for it
	due         time.Time // of the next attempt
	progressAt  time.Time // zero without a turn
	bytes       int64     // at that time
}

// copyTurn computes reconcile.View.CopyTurn.
func (k *Supervisor) copyTurn(v reconcile.View, procs []*process.Process) bool {
	c, now, hurry := &k.copy, time.Now(), k.copy.hurry
	if !v.SourcesCopy() {
		if c.wanted {
			k.SetNote("")
			k.host.copyTurns.set(k.Guest, false)
		}
		*c = backgroundCopy{interrupted: v.Held}
		return false
	}
	sending := slices.ContainsFunc(v.Processes, func(o reconcile.Process) bool { return o.Copy != reconcile.NoCopy })
	flushing := v.Guest.CleanStop.Replica.Incarnation != 0
	if flushing && !c.wanted && !sending && !hurry { // it is sending if an earlier daemon began
		c.due = now.Add(copyInterval)
	}
	c.wanted, c.hurry = true, false
	problem := v.Pair.Target + " has not accepted the disks"
	if !slices.ContainsFunc(v.Processes, func(o reconcile.Process) bool { return o.Ready }) {
		problem = cmp.Or(k.starts.why, "the process that sends the disks has not started")
	}
	for _, p := range procs {
		if _, s, _ := p.LastReport(); s.Ahead != nil {
			if problem = cmp.Or(s.Ahead.Error, "the disks do not respond"); s.Ahead.Error == "" && s.Ahead.Bytes != c.bytes {
				c.bytes, c.progressAt = s.Ahead.Bytes, now
			}
		}
	}
	if !c.progressAt.IsZero() && now.Sub(c.progressAt) > copyTimeout {
		k.SetNote(fmt.Sprintf("the copy made no progress for %v, and is tried again every %v: %s", copyTimeout, copyRetryDelay, cmp.Or(v.Pair.RemoteFull, problem)))
		c.due = now.Add(copyRetryDelay)
	}
	if slices.ContainsFunc(v.Processes, func(o reconcile.Process) bool { return o.Ready && !o.Pairs && !o.Outdated }) {
		c.due = now.Add(copyRetryDelay) // the installed binary can't copy, so don't wait for progress
	}
	if !k.host.copyTurns.set(k.Guest, !now.Before(c.due)) {
		c.progressAt = time.Time{}
		return false
	}
	c.progressAt = cmp.Or(c.progressAt, now)
	return true
}

// copyState returns the progress of the copy that a process was asked to send in the guest's term.
func (o *processState) copyState(a raftstate.Assignment, s ipc.Status) reconcile.CopyState {
	switch current := s.Term == a.Term && s.Ahead != nil; {
	case a.Runs() || !current && (o.copyTerm != a.Term || a.Term == 0):
		return reconcile.NoCopy
	case current && (s.Ahead.Ready || s.Ahead.Error != ""):
		return reconcile.Sent
	}
	return reconcile.Sending
}

// sendCopy asks a process to copy the stopped guest's disks, unless it reports that it does.
func (k *Supervisor) sendCopy(a raftstate.Assignment, from raftstate.ProcessID, to ipc.Peer) {
	p := k.Process(from)
	if p == nil {
		return
	}
	if _, s, _ := p.LastReport(); s.Term == a.Term && (s.Ahead == nil || s.Ahead.To != to.ProcessID) {
		k.stateOf(from).copyTerm = a.Term
		p.Send(ipc.Command{Kind: ipc.CommandPreseed, PreseedTarget: &to})
	}
}

// waited returns how long a process has been ready to start the guest.
func (o *processState) waited(ready bool) time.Duration {
	if !ready || o.readyAt.IsZero() {
		o.readyAt = time.Now()
	}
	return time.Since(o.readyAt)
}
