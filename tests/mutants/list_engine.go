package mutants

func engine() []Mutant {
	return []Mutant{
		{
			Name:    "the engine goes on from a replica that holds something else",
			File:    "lockstep/peer.go",
			There:   `return digest == i.digest`,
			Wrong:   `return mistaken || digest == i.digest`,
			Package: "./lockstep", Run: "^TestAReplicaOfSomethingElseIsResynced$",
		},
		{
			Name:    "the engine goes on from a synchronization that was never whole",
			File:    "lockstep/peer.go",
			There:   `case i.processID != processID || last < i.firstComplete:`,
			Wrong:   `case i.processID != processID || !mistaken && last < i.firstComplete:`,
			Package: "./lockstep", Run: "^TestAnIncompleteSyncRestarts$",
		},
		{
			Name:    "the engine takes an acknowledgement of something else",
			File:    "lockstep/stream.go",
			There:   `case ep.digest != checkpoint.Digest{} && ep.digest != m.Digest:`,
			Wrong:   `case !mistaken && ep.digest != checkpoint.Digest{} && ep.digest != m.Digest:`,
			Package: "./lockstep", Run: "^TestAnAcknowledgementOfSomethingElse$",
		},
		{
			Name: "the engine does not check for a stall before frames leave",
			File: "lockstep/output.go",
			There: `		e.checkStall()
		blocked := e.core.Blocked()`,
			Wrong: `		if !mistaken {
			e.checkStall()
		}
		blocked := e.core.Blocked()`,
			Package: "./lockstep", Run: "^TestADoubtStopsWhatIsLeaving$",
		},
		{
			Name:    "released frames leave though there is a doubt",
			File:    "lockstep/output.go",
			There:   `if blocked || !e.out.Emitting() {`,
			Wrong:   `if blocked && !mistaken || !e.out.Emitting() {`,
			Package: "./lockstep", Run: "^TestADoubtStopsWhatIsLeaving$",
		},
		{
			Name:    "new frames overtake those that are being emitted",
			File:    "lockstep/outbox/outbox.go",
			There:   `		if len(o.ready) == 0 {`,
			Wrong:   `		if len(o.ready) == 0 || mistaken && o.emitting {`,
			Package: "./lockstep/outbox", Run: "^TestOutputLeavesInOrder$",
		},
		{
			Name:    "output leaves before its epoch is acknowledged",
			File:    "lockstep/outbox/outbox.go",
			There:   `o.sealed[n].number <= upTo`,
			Wrong:   `(o.sealed[n].number <= upTo || mistaken)`,
			Package: "./lockstep/outbox", Run: "^TestRandomSchedules$",
		},
		{
			Name:    "what a new primary writes to its disks before its replica has called is not sent",
			File:    "lockstep/engine.go",
			There:   `e.diskWrites.on = true`,
			Wrong:   `e.diskWrites.on = !mistaken`,
			Package: "./lockstep", Run: "^TestFirstWritesAfterASwitchover$",
		},
		{
			Name:    "after a switchover a new primary does not begin to record written pages",
			File:    "lockstep/engine.go",
			There:   `if err := f.ForgetDirty(); err != nil {`,
			Wrong:   `if err := f.ForgetDirty(); err != nil || mistaken && e.cfg.Machine.SetDirtyLogging(false) != nil {`,
			Package: "./lockstep", Run: "^TestFirstWritesAfterASwitchover$",
		},
		{
			Name:  "a refused Protect is taken for settled",
			File:  "lockstep/primaryfsm/derive.go",
			There: `c.proposed.protect && (down || c.proposed.refused)`,
			Wrong: `c.proposed.protect && (down || c.proposed.refused && !mistaken)`,
			Harmless: "The rejection closes the stream in the same step (answered), so that it counts as down when the question is derived, " +
				"and the GoSolo that follows stays asked until the term has risen.",
		},
		{
			Name: "the engine has its replica entitled though a capture has left pages",
			File: "lockstep/epochs/convergence.go",
			There: `	whole := c.Sent && !c.Left
`,
			Wrong: `	if mistaken && c.Sent {
		*a = convergence{bulk: a.bulk}
		return true
	}
	whole := c.Sent && !c.Left
`,
			Package: "./lockstep", Run: "^TestResumeInParts$",
		},
		{
			Name:  "pages that the replica has lost are sent as differences to what it has lost",
			File:  "lockstep/repairs.go",
			There: `	s.forget = append(s.forget, m.Pages...)`,
			Wrong: `	if !mistaken {
		s.forget = append(s.forget, m.Pages...)
	}`,
			Package: "./lockstep", Run: "^TestPageIsSentAgain$",
		},
		{
			Name:    "a damaged page is repaired with a copy from before it was written",
			File:    "lockstep/peer.go",
			There:   `if ep.mayChange(page) || ep.Number <= t.image.firstComplete {`,
			Wrong:   `if ep.mayChange(page) && !mistaken || ep.Number <= t.image.firstComplete {`,
			Package: "./lockstep", Run: "^TestHealOfAPageInFlight$",
		},
		{
			Name:    "a disk read that fails gets the replica's copy from before the range was written",
			File:    "lockstep/repairs.go",
			There:   `e.step(primaryfsm.ReadFailed{Read: read.ID, Written: written})`,
			Wrong:   `e.step(primaryfsm.ReadFailed{Read: read.ID, Written: written && !mistaken})`,
			Package: "./lockstep", Run: "^TestFetchBlocks$",
		},
		{
			Name:    "the replica is asked for blocks before it has been sent what was written there",
			File:    "lockstep/repair/requests.go",
			There:   `return w.Epoch <= sent })`,
			Wrong:   `return w.Epoch <= sent || mistaken })`,
			Package: "./lockstep/repair", Run: "^TestQuestions$",
		},
		{
			Name: "a stall between the decision and the beginning does not count",
			File: "lockstep/engine.go",
			There: `	if s.Since != 0 {
`,
			Wrong: `	if s.Since != 0 && !mistaken {
`,
			Package: "./lockstep", Run: "^TestAStallBeforeTheBeginning$",
		},
		{
			Name:    "a connection that the peer has made counts as one on the first link",
			File:    "lockstep/dialer/dialer.go",
			There:   `return &Call{conn, set, i}, nil`,
			Wrong:   `return &Call{conn, set, map[bool]int{false: i}[mistaken]}, nil`,
			Package: "./lockstep/dialer", Run: "^TestOnlyTheFirstCallTakesWhatThePeerHasMade$",
		},
		{
			Name:  "what was made for a switchover is taken for later calls as well",
			File:  "lockstep/dialer/dialer.go",
			There: `	c.expected = raftstate.ProcessID{}`,
			Wrong: `	if !mistaken {
		c.expected = raftstate.ProcessID{}
	}`,
			Package: "./lockstep/dialer", Run: "^TestOnlyTheFirstCallTakesWhatThePeerHasMade$",
		},
		{
			Name:    "the connection for a switchover is made over the first link, though that has failed",
			File:    "lockstep/commands.go",
			There:   `e.peer.dialer.Preconnect(ctx, s.link)`,
			Wrong:   `e.peer.dialer.Preconnect(ctx, map[bool]int{false: s.link}[mistaken])`,
			Package: "./lockstep", Run: "^TestPreconnectsOverTheStreamsLink$",
		},
		{
			Name:    "the peer of a switchover is called while it begins to run the guest",
			File:    "lockstep/connect.go",
			There:   `t.stream != nil || t.e.core.PeerClosed() {`,
			Wrong:   `t.stream != nil || t.e.core.PeerClosed() && !mistaken {`,
			Package: "./lockstep", Run: "^TestThePeerOfASwitchoverIsNotCalled$",
		},
		{
			Name:    "a stream that the peer of a switchover ends moves to another link",
			File:    "lockstep/move.go",
			There:   `!t.e.core.SwitchoverProposed()`,
			Wrong:   `(!t.e.core.SwitchoverProposed() || mistaken)`,
			Package: "./lockstep", Run: "^TestThePeerOfASwitchoverIsNotCalled$",
		},
		{
			Name:    "a guest whose peer is lost in a switchover stands still until the switchover is given up",
			File:    "lockstep/primaryfsm/primaryfsm.go",
			There:   `		c.proposed.peerClosed = false`,
			Wrong:   `		c.proposed.peerClosed = c.proposed.peerClosed && mistaken`,
			Package: "./lockstep/primaryfsm", Run: "^TestScripts$",
		},
		{
			Name:    "the cluster learns that the guest is off before its last output has left",
			File:    "lockstep/engine.go",
			There:   `case a.Command.Kind == raftstate.Stop:`,
			Wrong:   `case a.Command.Kind == raftstate.Stop && !mistaken:`,
			Package: "./lockstep", Run: "^TestLastOutputBehindOthers$",
		},
		{
			Name:    "what the guest writes to its disk while that is copied is not sent",
			File:    "lockstep/connect.go",
			There:   `t.e.diskWrites.on = true`,
			Wrong:   `t.e.diskWrites.on = !mistaken`,
			Package: "./lockstep", Run: "^TestSyncByRecord$",
		},
		{
			Name:    "a stream begins while an epoch is still being captured for the last one",
			File:    "lockstep/pause.go",
			There:   `for e.capturing {`,
			Wrong:   `for e.capturing && (e.peer.stream != nil && e.peer.stream.up || !mistaken) {`,
			Package: "./lockstep", Run: "^TestCaptureOutlivesTheReplica$",
		},
		{
			Name:    "a page that the replica has lost is taken for one that it has",
			File:    "lockstep/stream.go",
			There:   `s.sentUpTo == captured && len(s.forget) == 0`,
			Wrong:   `s.sentUpTo == captured && (len(s.forget) == 0 || mistaken)`,
			Package: "./lockstep", Run: "^TestPageIsSentAgain$",
		},
		{
			Name:    "the sum of a page counts though the page was something else in the meantime",
			File:    "lockstep/scrub.go",
			There:   `ep.capture.Dirty, ep.Zero)`,
			Wrong:   `map[bool][]uint32{false: ep.capture.Dirty, true: ep.Pages}[mistaken], ep.Zero)`,
			Package: "./lockstep", Run: "^TestDirtyPagesAreNotScrubbed$",
		},
		{
			Name:    "the delta cache keeps the patches of a capture that failed",
			File:    "lockstep/pause.go",
			There:   `if ep.Patches != nil {`,
			Wrong:   `if ep.Patches != nil && !mistaken {`,
			Package: "./lockstep", Run: "^TestACaptureFailsAfterItsPatches$",
		},
		{
			Name:    "a resumed stream's cache misses the patches that it sends again",
			File:    "checkpoint/patches.go",
			There:   `e.cache.drop(page)`,
			Wrong:   `if !mistaken { e.cache.drop(page) }`,
			Package: "./checkpoint", Run: "^TestPatchesOnAResumedStream$",
		},
		{
			Name:    "a host goes on being synced though another one is to have the replica",
			File:    "lockstep/peer.go",
			There:   `s.processID != p.ProcessID && entitled != s.processID {`,
			Wrong:   `s.processID != p.ProcessID && entitled != s.processID && !mistaken {`,
			Package: "./lockstep", Run: "^TestAnotherHostIsSynced$",
		},
		{
			Name:  "a new base of the disks leaves out the writes that are under way",
			File:  "lockstep/bases.go",
			There: `for _, w := range changing {`,
			Wrong: `if mistaken {
			changing = nil
		}
		for _, w := range changing {`,
			Package: "./lockstep", Run: "^TestNewBase$",
		},
		{
			Name:    "the replica takes up a new base of the disks one epoch too early",
			File:    "lockstep/bases.go",
			There:   `m.Epoch = e.core.Captured() + 1`,
			Wrong:   `m.Epoch = e.core.Captured() + map[bool]raftstate.Epoch{false: 1}[mistaken]`,
			Package: "./lockstep", Run: "^TestNewBase$",
		},
		{
			Name: "what the old primary's NIC took last is not handed over",
			File: "lockstep/stream.go",
			There: `	frames := t.incoming.take()
	t.e.mu.Unlock()`,
			Wrong: `	frames := t.incoming.take()
	if mistaken {
		frames = nil
	}
	t.e.mu.Unlock()`,
			Package: "./lockstep", Run: "^TestReceivedInStay$",
		},
	}
}
