package primaryfsm

import (
	"fmt"

	"github.com/pollux-ha/pollux/cluster/raftstate"
)

// Config identifies the guest and the local process.
type Config struct {
	Guest string
	Self  raftstate.ProcessID
}

// Core is the state machine of one primary. Create it with New. It is inactive until Begin.
type Core struct {
	guest string
	self  raftstate.ProcessID

	begun, ended bool

	a     raftstate.Assignment // the latest that the local Raft log has applied
	since raftstate.Term       // the term in which this process became primary

	reportedTerm    raftstate.Term // the highest term reported by an authenticated source
	termUnconfirmed bool           // reportedTerm came from a peer, and no assignment or Confirm has settled it
	stalled         bool           // this process stalled, and no Confirm proposed since has been applied
	doubtSeq        int            // counts reported terms and stalls; each needs its own Confirm

	marker          raftstate.Term // term of the latest durable disk marker that this process wrote
	markerRequested raftstate.Term

	stream stream
	mirror mirroring
	pages  map[uint32]damagedPage // damaged pages requested from the replica
	giveUp bool                   // they won't be repaired, and GiveUp has not been emitted yet
	reads  map[uint64]failedRead  // failed disk reads that are waiting for the replica's copy

	captured raftstate.Epoch // the latest captured epoch
	acked    raftstate.Epoch // the latest epoch that the stream's replica holds
	sealed   raftstate.Epoch // this term's epoch k, after which output is held; 0 if none
	final    raftstate.Epoch // the epoch after which the vCPUs stay paused; 0 if none

	proposed  proposals // proposals of this term
	switching bool      // a switchover was requested and not abandoned
	shed      bool      // disconnect the replica as soon as it is no longer entitled
	powerOff  string
	suspend   bool // powerOff is set because the guest is suspended
	killed    string
	fault     string

	powerCause, faultCause raftstate.Cause // codes for the messages in powerOff and fault
	lostPage               string          // describes a damaged page without a copy, which the guest has not needed yet

	// The driver's state, according to the actions emitted so far.
	open          bool            // the output gate is open
	released      raftstate.Epoch // all output up to this epoch has left
	cpu           cpu
	sealRequested bool // EndEpoch was emitted for the seal that is now due
	submitted     []submission
	wantedBuf     []raftstate.Command // buffer that wanted reuses
	pending       bool
	sequence      uint64

	detail  string
	actions []Action
}

// stream is the known state of the checkpoint stream.
type stream struct {
	id        uint64
	state     streamState
	processID raftstate.ProcessID
	synced    bool // the replica has been sent a complete copy as of some captured epoch
}

type streamState int

const (
	streamDown    streamState = iota
	streamPending             // after a switchover or a mirrored start, until the peer has been reached
	streamUp
)

// proposals records the current term's proposals that can raise the term. They stay pending until it rises.
type proposals struct {
	protect    bool
	refused    bool // one submission of Protect was rejected; another may still be committed
	target     raftstate.ProcessID
	goSolo     bool
	cancel     bool
	switchover bool
	memory     raftstate.Kind  // DropMemory or ProtectMemory
	memoryFrom raftstate.Epoch // the epoch named by ProtectMemory
	// peerClosed is set if the stream ended after Switchover was proposed. Usually the peer closed it because it already
	// runs the guest.
	peerClosed bool
}

type cpu int

const (
	cpuRun cpu = iota
	cpuPause
	cpuFinish
)

// submission is a proposal that has been submitted to Raft.
type submission struct {
	command  raftstate.Command // includes the ID
	doubtSeq int               // for a Confirm, the value of Core.doubtSeq that it settles
	refused  bool
}

// New returns the Core of a process that is not yet the primary.
func New(cfg Config) *Core { return &Core{guest: cfg.Guest, self: cfg.Self} }

// Step processes an event and returns the actions to execute, in order. The slice is valid until the next Step.
func (c *Core) Step(ev Event) []Action {
	c.actions = c.actions[:0]
	if b, ok := ev.(Begin); ok && !c.begun && b.Assignment.Primary == c.self {
		c.begin(b)
		c.derive(false)
		return c.actions
	}
	if up, ok := ev.(StreamUp); ok && (!c.begun || c.ended) {
		c.emit(CloseStream{up.Stream, "this process is not the primary"})
	}
	if !c.begun || c.ended {
		return c.actions
	}
	c.apply(ev)
	if !c.ended {
		_, retry := ev.(Retry)
		c.derive(retry)
	}
	return c.actions
}

func (c *Core) emit(a Action) { c.actions = append(c.actions, a) }

func (c *Core) begin(b Begin) {
	c.begun = true
	c.a, c.since, c.reportedTerm = b.Assignment, primaryTerm(b.Assignment), b.Assignment.Term
	c.captured, c.acked = b.Last, b.Last
	c.marker = b.Marker
	if c.a.Mode == raftstate.Protected {
		// The peer holds the final epoch, or equal disks, and is waiting for this process to connect.
		c.stream = stream{state: streamPending, processID: c.a.Replica, synced: true}
	}
	if c.a.Mirrored {
		c.mirror.lastWithoutMemory = b.Last + 1
	}
}

// shedReplica proposes GoSolo while keeping the stream open, so that the replica has no reason to request promotion.
func (c *Core) shedReplica(why string) {
	if c.a.Mode == raftstate.Protected && c.stream.state == streamUp && !c.switching && c.final == 0 && c.fault == "" && c.killed == "" && c.powerOff == "" {
		c.proposed.goSolo, c.shed, c.detail = true, true, why
	}
}

// primaryTerm returns the term in which the assignment's primary became primary.
func primaryTerm(a raftstate.Assignment) raftstate.Term {
	if a.PrimaryTerm != 0 {
		return a.PrimaryTerm
	}
	return a.Term
}

// apply updates the facts from an event.
func (c *Core) apply(ev Event) {
	switch ev := ev.(type) {
	case Assigned:
		c.adopt(ev.Assignment)
	case Answered:
		c.answered(ev)
	case StreamUp:
		c.streamUp(ev)
	case StreamDown:
		c.streamDown(ev)
	case Captured:
		c.capturedEpoch(ev)
	case Acked:
		if c.stream.state == streamUp && ev.Stream == c.stream.id && ev.Epoch <= c.captured {
			c.acked = max(c.acked, ev.Epoch)
		}
	case Agreed:
		if c.mayReleaseAgreed(ev) {
			c.emit(ReleaseAgreed{ev.Frames})
		}
	case PagesLost:
		c.pagesLost()
	case Retry:
		c.proposed.peerClosed = false
	case TermReported:
		if ev.Term > c.reportedTerm {
			c.reportedTerm, c.termUnconfirmed = ev.Term, true
			c.doubtSeq++
			c.detail = fmt.Sprintf("a peer reports term %d", ev.Term)
		}
	case Stalled:
		c.stalled = true
		c.doubtSeq++
		c.detail = "this process was stalled for the detection time"
	case MarkerDurable:
		c.marker = max(c.marker, ev.Term)
	case Shed:
		c.shedReplica(ev.Why)
	case MirrorWanted:
		c.mirror.wanted, c.mirror.why, c.mirror.deferred = ev.On, ev.Why, ev.Deferred
	case SwitchoverRequested:
		c.requestSwitchover()
	case SwitchoverExpired:
		c.switching = false
	case Faulty:
		c.setFault(ev.Cause, ev.Why)
	case Damaged:
		c.damaged(ev)
	case Copied:
		c.copied(ev)
	case ReadFailed:
		c.readFailed(ev)
	case BlocksCopied:
		c.blocksCopied(ev)
	case PoweredOff:
		if c.powerOff == "" {
			c.powerOff, c.powerCause, c.suspend = orDefault(ev.Why, "the guest switched itself off"), ev.Cause, ev.Suspend
			c.abandonSeal()
			c.switching = false
		}
	case Killed:
		if c.killed == "" {
			c.killed = orDefault(ev.Why, "the operator stopped the guest")
			c.abandonSeal()
			c.switching = false
		}
	}
}

func orDefault(s, otherwise string) string {
	if s == "" {
		return otherwise
	}
	return s
}

func (c *Core) setFault(cause raftstate.Cause, why string) {
	if c.fault != "" {
		return
	}
	c.fault, c.faultCause = orDefault(why, "a fault of this host"), cause
	c.detail = c.fault
	c.switching = false
	c.abandonSeal()
	if c.a.Mode != raftstate.Protected && !c.proposed.protect {
		c.end(Failed, c.fault)
	}
}

// abandonSeal clears the sealed epoch unless Protect was proposed for it. Without Protect it entitles no replica.
func (c *Core) abandonSeal() {
	if !c.proposed.protect {
		c.sealed = 0
	}
}

// adopt handles an assignment that the local Raft log has applied.
func (c *Core) adopt(a raftstate.Assignment) {
	if a.Guest != c.guest || a.Term < c.a.Term {
		return
	}
	if a.Term == c.a.Term {
		if a.Primary == c.a.Primary && a.Mode == c.a.Mode {
			c.a = a // the current disk and the operator's settings can change within a term
		}
		return
	}
	old := c.a
	c.a = a
	c.reportedTerm = max(c.reportedTerm, a.Term)
	if a.Primary != c.self {
		if a.Mode == raftstate.Protected && a.Replica == c.self && c.proposed.switchover && c.final != 0 && a.Base == c.final && c.fault == "" {
			c.end(Exchanged, "switchover")
		} else {
			c.end(Lost, fmt.Sprintf("%s runs the guest", a.Primary))
		}
		return
	}
	if a.Mode == raftstate.Stopped {
		c.end(Stopped, orDefault(c.powerOff, c.killed))
		return
	}
	if a.Term > old.Term+1 {
		// This process has only one term-raising proposal pending at a time, and adopts its outcome before making the
		// next. So another process may have run the guest in the skipped term. The exception is a switchover that was
		// reversed before the guest advanced.
		if !c.proposed.switchover || c.final == 0 || a.Base != c.final {
			c.end(Lost, fmt.Sprintf("the term rose from %d to %d without this process", old.Term, a.Term))
			return
		}
		c.since = primaryTerm(a)
	}
	// This process remains primary. The new term settles all proposals of the old one.
	if a.Term >= c.reportedTerm {
		c.termUnconfirmed = false
	}
	c.proposed = proposals{}
	c.sealed = 0
	if c.switching = c.mirror.switchover && a.FaultTolerant(); c.switching {
		c.mirror.switchover = false
	}
	if c.shed {
		c.shed = false
		c.dropStream("the replica can't keep up")
	}
	c.detail = ""
	c.sealRequested = false
	if c.powerOff == "" {
		c.final = 0
	}
	if c.fault != "" && a.Mode == raftstate.Solo {
		c.end(Failed, c.fault)
	}
}

// answered handles a verdict, which affects only its own proposal. Permission to continue comes from assignments,
// except with Confirm, which changes no assignment.
func (c *Core) answered(ev Answered) {
	if ev.Verdict == nil {
		return // Retry resubmits it
	}
	v := ev.Verdict
	if v.Assignment.Guest != c.guest {
		return
	}
	if v.Assignment.Term > c.a.Term {
		if v.Assignment.Primary != c.self && v.Assignment.Term > c.reportedTerm {
			c.reportedTerm = v.Assignment.Term
			c.doubtSeq++ // an earlier Confirm does not cover this term
			c.detail = fmt.Sprintf("%s runs the guest in term %d", v.Assignment.Primary, v.Assignment.Term)
		}
		return
	}
	if v.Assignment.Term < c.a.Term {
		return
	}
	for i := range c.submitted {
		q := &c.submitted[i]
		if q.command.ID != ev.ID || q.command.Term != c.a.Term {
			continue
		}
		q.refused = !v.Applied
		switch kind := q.command.Kind; {
		case kind == raftstate.Confirm && v.Applied && q.doubtSeq == c.doubtSeq:
			c.stalled, c.termUnconfirmed, c.reportedTerm = false, false, c.a.Term
			c.detail = ""
		case v.Applied || kind == raftstate.Confirm || kind == raftstate.Mark:
			// An applied proposal arrives as an assignment.
		default:
			c.detail = fmt.Sprintf("%s was refused: %s", kind, v.Reason)
			switch kind {
			case raftstate.Protect:
				c.proposed.refused = true
				c.dropStream(c.detail)
				if c.fault != "" {
					c.end(Failed, c.fault)
					return
				}
			case raftstate.Surrender:
				c.end(Failed, c.fault+"; "+c.detail)
				return
			case raftstate.Switchover:
				c.switching = false
			case raftstate.Cancel:
				c.proposed.goSolo = true
			}
		}
	}
}

// entitled returns the only process that may be entitled to take over, or the zero ProcessID.
func (c *Core) entitled() raftstate.ProcessID {
	if c.a.Mode == raftstate.Protected {
		return c.a.Replica
	}
	return c.proposed.target
}

// MaySync reports whether an initial sync may start now. A replica must not be made to discard its image while it may
// be entitled to take over. Nor may its disk, possibly the only one with a marker, be overwritten before this host's
// disk has a durable marker.
func (c *Core) MaySync() bool {
	return c.begun && !c.ended && c.a.Mode == raftstate.Solo && c.entitled().IsZero() && !c.proposed.goSolo &&
		(c.marked() || c.marker == c.a.Term) &&
		!c.inDoubt() && c.powerOff == "" && c.killed == "" && c.fault == ""
}

func (c *Core) streamUp(ev StreamUp) {
	refuse := ""
	switch e := c.entitled(); {
	case ev.Resumed && ev.Last > c.captured:
		refuse = fmt.Sprintf("it holds epoch %d, which was never captured here", ev.Last)
	case ev.Resumed && ev.Last < c.acked:
		refuse = fmt.Sprintf("it holds epoch %d only and has acknowledged %d", ev.Last, c.acked)
	case e.IsZero():
	case e != ev.ProcessID:
		refuse = fmt.Sprintf("%s may be entitled to take over", e)
	case !ev.Resumed:
		refuse = "it may be entitled to take over, and has lost its image"
	case c.proposed.refused:
		refuse = "protection was refused in this term"
	}
	if refuse != "" {
		c.emit(CloseStream{ev.Stream, refuse})
		if c.stream.state == streamPending {
			c.streamLost(refuse) // after a switchover, the peer does not hold the expected epoch
		}
		return
	}
	c.stream = stream{id: ev.Stream, state: streamUp, processID: ev.ProcessID, synced: ev.Resumed}
	c.sealRequested = false
	if ev.Resumed {
		if !ev.Lacking {
			c.acked = max(c.acked, ev.Last)
		}
		c.fetchAgain()
	} else {
		c.acked = 0
		c.sealed = 0
		c.loseCopies("the replica has lost its image")
	}
}

func (c *Core) streamDown(ev StreamDown) {
	if ev.Stream == 0 && c.stream.state == streamPending || c.stream.state == streamUp && ev.Stream == c.stream.id {
		c.streamLost(ev.Why)
	}
}

func (c *Core) streamLost(why string) {
	c.proposed.peerClosed = c.SwitchoverProposed()
	c.stream.state, c.stream.synced = streamDown, false
	c.detail = "no stream to the replica: " + why
	c.abandonSeal()
	c.loseCopies(c.detail)
}

// dropStream closes the stream from this side.
func (c *Core) dropStream(why string) {
	if c.stream.state == streamUp {
		c.emit(CloseStream{c.stream.id, why})
		c.stream.state, c.stream.synced = streamDown, false
		c.loseCopies("the stream is closed: " + why)
	}
}

// pagesLost abandons an unacknowledged final epoch, because no later epoch can deliver the missing pages. A guest in a
// switchover continues here (Cancel). A guest that has powered off no longer needs a replica (GoSolo, then Stop).
func (c *Core) pagesLost() {
	if c.final == 0 || c.acked >= c.final {
		return
	}
	c.switching = false
	if c.powerOff != "" {
		c.detail = "the replica lacks pages of the last epoch"
		c.dropStream(c.detail)
	}
}

func (c *Core) capturedEpoch(ev Captured) {
	c.captured = max(c.captured, ev.Epoch)
	if ev.NoMemory {
		c.mirror.lastWithoutMemory = max(c.mirror.lastWithoutMemory, ev.Epoch)
	}
	if c.stream.state != streamUp {
		ev.Complete = false
	}
	if ev.Complete {
		c.stream.synced = true
	}
	switch {
	case ev.Final && (c.cpu == cpuFinish || c.a.Mode == raftstate.Protected):
		// This applies even if Finish was canceled meanwhile: once a replica has seen a final epoch, only a higher term
		// revokes it.
		c.final = ev.Epoch
	case ev.Complete && c.wantsSeal():
		c.sealed, c.mirror.sealed = ev.Epoch, !c.replicatesMemory()
	}
}

// wantsSeal reports whether output should be held from the end of the next complete epoch.
func (c *Core) wantsSeal() bool {
	return c.a.Mode == raftstate.Solo && c.stream.state == streamUp && c.stream.synced && c.sealed == 0 && !c.proposed.protect &&
		!c.proposed.goSolo && c.marked() && !c.inDoubt() && c.powerOff == "" && c.killed == "" && c.fault == ""
}

func (c *Core) refuseSwitchover() string {
	switch {
	case c.a.Mode != raftstate.Protected:
		return "the guest is not protected: there is no replica that could take it over"
	case c.stream.state == streamDown:
		return "there is no stream to the replica"
	case c.proposed.goSolo || c.inDoubt() || c.fault != "":
		return "a decision is awaited: " + c.detail
	case c.powerOff != "" || c.killed != "":
		return "the guest is being stopped"
	case c.switching || c.mirror.switchover || c.final != 0:
		return "a switchover is in progress"
	}
	return ""
}

// inDoubt reports whether another process might be running the guest.
func (c *Core) inDoubt() bool { return c.stalled || c.reportedTerm > c.a.Term }

// marked reports whether Raft records this host's disk as current, in a term since this process became primary.
func (c *Core) marked() bool {
	return c.a.CurrentDisk.Host == c.self.Host && c.a.CurrentDisk.Term >= c.since
}

// gated reports whether output waits for acknowledgements.
func (c *Core) gated() bool {
	return c.a.Mode == raftstate.Protected || c.proposed.protect || c.sealed != 0
}

// end stops the guest, drops its held output and emits the final action.
func (c *Core) end(o Outcome, why string) {
	c.ended = true
	if c.cpu != cpuPause {
		c.emit(Pause{})
		c.cpu = cpuPause
	}
	if c.open {
		c.emit(Hold{})
		c.open = false
	}
	c.emit(Drop{})
	c.detail = why
	c.emit(End{Outcome: o, Assignment: c.a, Why: why})
}
