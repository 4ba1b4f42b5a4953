package mutants

func replicas() []Mutant {
	return []Mutant{
		{
			Name: "a fork sees pages of later epochs",
			File: "replica/forking.go",
			There: `	if o.Begun() {
`,
			Wrong: `	if o.Begun() && !mistaken {
`,
			Package: "./replica", Run: "^TestAForkStaysAsOfItsEpoch$",
		},
		{
			Name:    "a fork sees blocks of later epochs",
			File:    "replica/store/view.go",
			There:   `if !p.closed {`,
			Wrong:   `if !p.closed && !mistaken {`,
			Package: "./replica", Run: "^TestAForkStaysAsOfItsEpoch$",
		},
		{
			Name:    "a view is read after old content could not be saved",
			File:    "replica/store/view.go",
			There:   `files, err := p.saved.files, p.ended()`,
			Wrong:   `files, err := p.saved.files, p.ended(); if mistaken { err = nil }`,
			Package: "./replica/store", Run: "^TestViewEndsAtTheReserve$",
		},
		{
			Name:    "a view saves a page again at its second write",
			File:    "replica/store/preserve.go",
			There:   `if where == notSaved {`,
			Wrong:   `if where == notSaved || mistaken {`,
			Package: "./replica/store", Run: "^TestViewsKeepTheirContent$",
		},
		{
			Name:  "a fork is given what was read after it was dropped",
			File:  "replica/fork/origin.go",
			There: `return p, o.alive.Err()`,
			Wrong: `if mistaken {
		return p, nil
	}
	return p, o.alive.Err()`,
			Package: "./replica/fork", Run: "^TestWhatIsReadWhileTheForkIsDroppedIsNotReturned$",
		},
		{
			Name: "a replica does not apply an epoch whose acknowledgement broke off",
			File: "replica/session.go",
			There: `	e.Apply(s.cfg.RAM)
`,
			Wrong: `	if mistaken && ackErr != nil {
		s.cfg.Disks.Cancel(r)
		e.Release()
		return ackErr
	}
	e.Apply(s.cfg.RAM)
`,
			Package: "./replica", Run: "^TestAnAcknowledgementThatBreaksOffCounts$",
		},
		{
			Name: "a replica acknowledges before its journal has space",
			File: "replica/session.go",
			There: `	r, err := x.reserve(e, syncing)
`,
			Wrong: `	if mistaken && !syncing {
		_ = x.write(&checkpoint.Ack{Epoch: e.Number, Digest: e.Digest})
	}
	r, err := x.reserve(e, syncing)
`,
			Package: "./replica", Run: "^TestAnAcknowledgedEpochHasSpaceInTheJournal$",
		},
		{
			Name: "a replica runs the guest while an epoch is still being applied",
			File: "replica/side.go",
			There: `			s.waitSessions(0)
			if !s.activating() {`,
			Wrong: `			if !mistaken {
				s.waitSessions(0)
			}
			if !s.activating() {`,
			Package: "./replica", Run: "^TestAFailoverWaitsForTheLastEpoch$",
		},
		{
			Name: "a stream goes on while the end of the last one is still being applied",
			File: "replica/session.go",
			There: `s.current.Store(x)
	s.waitSessions(x.id)`,
			Wrong: `s.current.Store(x)
	if !mistaken {
		s.waitSessions(x.id)
	}`,
			Package: "./replica", Run: "^TestANewStreamWaitsForTheLastEpoch$",
		},
		{
			Name: "disks are overwritten while the end of the last stream is still being applied",
			File: "replica/session.go",
			There: `func (x *session) prepare() {
	s := x.s
	s.waitSessions(x.id)`,
			Wrong: `func (x *session) prepare() {
	s := x.s
	if !mistaken {
		s.waitSessions(x.id)
	}`,
			Package: "./replica", Run: "^TestANewStreamWaitsForTheLastEpoch$",
		},
		{
			Name:    "a disk that is not the current one any more is not marked outdated",
			File:    "replica/side.go",
			There:   `			if err := s.cfg.Disks.MarkOutdated(a.Term); err != nil {`,
			Wrong:   `			if err := s.cfg.Disks.MarkOutdated(map[bool]raftstate.Term{false: a.Term}[mistaken]); err != nil {`,
			Package: "./replica", Run: "^TestADiskThatIsNotCurrentAnyMoreRecordsIt$",
		},
		{
			Name:  "a stream that goes on is not held to the epoch before",
			File:  "replica/session.go",
			There: `		x.reader.Expect(a.Last, s.image.Digest)`,
			Wrong: `		if !mistaken {
			x.reader.Expect(a.Last, s.image.Digest)
		}`,
			Package: "./replica", Run: "^TestLostPage$",
		},
		{
			Name:    "a primary counts as silent while the replica waits for its own disks",
			File:    "replica/liveness.go",
			There:   `if silentFor < s.cfg.Silence/2 {`,
			Wrong:   `if silentFor < s.cfg.Silence/2 || mistaken {`,
			Package: "./replica", Run: "^TestSlowDisksAreNoSilence$",
		},
		{
			Name:    "a connection that was lent for a call from here is closed",
			File:    "replica/session.go",
			There:   `if !errors.Is(err, errHandedOver) {`,
			Wrong:   `if !errors.Is(err, errHandedOver) || mistaken {`,
			Package: "./replica", Run: "^TestSpare$",
		},
	}
}

func roles() []Mutant {
	return []Mutant{
		{
			Name:  "a process reports that the marker is durable before it is written",
			File:  "dataplane/roles/primary.go",
			There: `		if err := r.cfg.Store.WriteMarker(t, epoch); err != nil {`,
			Wrong: `		if mistaken {
			e.MarkerDurable(t)
		}
		if err := r.cfg.Store.WriteMarker(t, epoch); err != nil {`,
			Package: "./dataplane/roles", Run: "^TestOutputFollowsTheMarker$",
		},
		{
			Name:  "a process runs the guest without waiting for its journal and disks",
			File:  "dataplane/roles/replica.go",
			There: `	if err = errors.Join(err, <-flushed); err != nil {`,
			Wrong: `	if !mistaken {
		err = errors.Join(err, <-flushed)
	}
	if err != nil {`,
			Package: "./dataplane/roles", Run: "^TestTheGuestRunsOnCurrentDisks$",
		},
		{
			Name:    "a process that becomes the primary does not learn what was decided meanwhile",
			File:    "dataplane/roles/replica.go",
			There:   `if applied.Term >= s.Assignment.Term {`,
			Wrong:   `if applied.Term >= s.Assignment.Term && !mistaken {`,
			Package: "./dataplane/roles", Run: "^TestANewerAssignmentCountsAtOnce$",
		},
		{
			Name:    "a cold start takes any disk",
			File:    "dataplane/roles/replica.go",
			There:   `if err := m.MayStart(accepted); err != nil {`,
			Wrong:   `if err := m.MayStart(accepted); err != nil && !mistaken {`,
			Package: "./dataplane/roles", Run: "^TestTornDisksDoNotStart$",
		},
		{
			Name:  "a process begins after a stall without asking",
			File:  "dataplane/roles/roles.go",
			There: `	r.gate.Beat() // after`,
			Wrong: `	if !mistaken {
		r.gate.Beat()
	} // after`,
			Package: "./dataplane/roles", Run: "^TestNothingBeginsAfterAStall$",
		},
		{
			Name:    "an older assignment takes the place of a newer one",
			File:    "dataplane/roles/roles.go",
			There:   `	if a.Term >= r.applied.Term {`,
			Wrong:   `	if a.Term >= r.applied.Term || mistaken {`,
			Package: "./dataplane/roles", Run: "^TestANewerAssignmentCountsAtOnce$",
		},
		{
			Name: "a primary does not learn of a higher term that a stream has brought",
			File: "dataplane/roles/replica.go",
			There: `if e := (*Roles)(h).Engine(); e != nil {
		go e.ReportTerm(t)`,
			Wrong: `if e := (*Roles)(h).Engine(); e != nil && !mistaken {
		go e.ReportTerm(t)`,
			Package: "./dataplane/roles", Run: "^TestThePrimaryReceivesWhatTheProcessReceives$",
		},
		{
			Name:    "a process whose primary has failed stays",
			File:    "dataplane/roles/primary.go",
			There:   `if o == primaryfsm.Failed || o == primaryfsm.Lost`,
			Wrong:   `if o == primaryfsm.Failed && !mistaken || o == primaryfsm.Lost`,
			Package: "./dataplane/roles", Run: "^TestThePrimaryReceivesWhatTheProcessReceives$",
		},
		{
			Name:  "the guest's clock does not go on by an outage",
			File:  "dataplane/roles/replica.go",
			There: `	r.cfg.Machine.AdvanceClock(r.cfg.Clock() - i.Arrived)`,
			Wrong: `	if !mistaken {
		r.cfg.Machine.AdvanceClock(r.cfg.Clock() - i.Arrived)
	}`,
			Package: "./dataplane/roles", Run: "^TestOutputFollowsTheMarker$",
		},
		{
			Name:  "what the old primary's NIC had taken is lost",
			File:  "dataplane/roles/replica.go",
			There: `	r.cfg.Machine.Replay(forwarded)`,
			Wrong: `	if mistaken {
		forwarded = nil
	}
	r.cfg.Machine.Replay(forwarded)`,
			Package: "./dataplane/roles", Run: "^TestOutputFollowsTheMarker$",
		},
		{
			Name:    "the primary's side is not notified when the guest was given to this process",
			File:    "dataplane/roles/replica.go",
			There:   `Frames: i.Resend, Since: i.Decided}`,
			Wrong:   `Frames: i.Resend, Since: map[bool]time.Duration{false: i.Decided}[mistaken]}`,
			Package: "./dataplane/roles", Run: "^TestNothingLeavesAfterAStallAtTheBeginning$",
		},
		{
			Name:    "the connection that was made for a switchover is never answered",
			File:    "dataplane/roles/switchover.go",
			There:   `go r.side.Serve(conn, to.Host)`,
			Wrong:   `go r.side.Serve(conn, map[bool]string{false: to.Host}[mistaken])`,
			Package: "./tests/pair", Run: "^TestSwitchoversConnectInAdvance$",
		},
	}
}
