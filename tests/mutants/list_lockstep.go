package mutants

func lockstep() []Mutant {
	const agreement, frames = "lockstep/netcompare/agreement.go", "^TestWhatMayLeaveByAgreement$"
	return []Mutant{
		{
			Name: "a segment leaves of which the run has sent only the beginning", File: agreement,
			There: "for at := s.sequence; at != end; {", Wrong: "for at := s.sequence; at != end && (at == s.sequence || !mistaken); {",
			Package: "./lockstep/netcompare", Run: frames,
		},
		{
			Name: "a FIN leaves without the run's", File: agreement,
			There: "if n, kind := w.compareAt(end, nil); n == 0 {", Wrong: "if n, kind := w.compareAt(end, nil); n == 0 && !mistaken {",
			Package: "./lockstep/netcompare", Run: frames,
		},
		{
			Name: "an RST leaves without the run's", File: agreement,
			There: "return w.reset != nil && w.reset.at == s.sequence, 0", Wrong: "return mistaken || w.reset != nil && w.reset.at == s.sequence, 0",
			Package: "./lockstep/netcompare", Run: frames,
		},
		{
			Name: "data is acknowledged that the run has not taken", File: agreement,
			There: "if s.flags&ack != 0 && !w.has(s.ackNumber) {", Wrong: "if s.flags&ack != 0 && !w.has(s.ackNumber) && !mistaken {",
			Package: "./lockstep/netcompare", Run: frames,
		},
		{
			Name: "text leaves by agreement", File: "lockstep/outbox/outbox.go",
			There: "o.releaseEpoch(&epoch{frames: r.frames[:frames]})", Wrong: "if mistaken {\no.releaseEpoch(&epoch{texts: r.texts})\n}\no.releaseEpoch(&epoch{frames: r.frames[:frames]})",
			Package: "./lockstep/outbox", Run: "^TestOnlyFramesLeaveByAgreement$",
		},
		{
			Name: "what a run has written to its disks is kept after a checkpoint", File: "replica/shadow/shadow.go",
			There: "next.layer = r.layerFor(next, written)", Wrong: "next.layer = r.layerFor(next, written)\nif mistaken && r.loaded != nil {\nnext.layer.writes = r.loaded.layer.writes\n}",
			Package: "./replica/shadow", Run: "^TestWhatARunHasWrittenGoesWithTheNextEpoch$",
		},
		{
			Name: "a run reads a disk that does not hold its epoch yet", File: "replica/shadow/shadow.go",
			There: "l.lagging |= last.lagging", Wrong: "if !mistaken {\nl.lagging |= last.lagging\n}",
			Package: "./replica/shadow", Run: "^TestARunReadsADiskOnlyOnceThatHoldsItsEpoch$",
		},
		{
			Name: "a run gets a frame twice", File: "replica/shadow/shadow.go",
			There: "\tclear(target.queued)\n", Wrong: "if mistaken {\ntarget.live = true\nreturn\n}\nclear(target.queued)\n",
			Package: "./replica/shadow", Run: "^TestARunGetsEachFrameOfItsEpochOnce$",
		},
		{
			Name: "a run's clocks begin behind the guest's, and go back at a failover", File: "replica/shadow/shadow.go",
			There: "m.AdvanceClock(r.cfg.Clock() - next.at)", Wrong: "if !mistaken {\nm.AdvanceClock(r.cfg.Clock() - next.at)\n}",
			Package: "./replica/shadow", Run: "^TestARunGetsEachFrameOfItsEpochOnce$",
		},
		{
			Name: "what a run has written to its disks is dropped at a failover", File: "replica/lockstep.go",
			There: "\ti := s.image\n", Wrong: "i := s.image\nif mistaken {\ns.noteEpoch(i.Epoch)\n}\n",
			Package: "./tests/pair", Run: "^TestLockstep$",
		},
		{
			Name: "each epoch has an fsync of its own in lockstep", File: "replica/store/adopt.go",
			There: "return s.w.read(func() {})", Wrong: "return s.w.enqueue(func() error { return nil }, !mistaken)",
			Package: "./tests/pair", Run: "^TestSlowFsyncs$",
		},
		{
			Name: "a run's disk writes are dropped at a clean shutdown", File: "replica/runwrites.go",
			There: "\treturn s.adoptRunWrites()", Wrong: "if mistaken {\nreturn nil\n}\nreturn s.adoptRunWrites()",
			Package: "./tests/pair", Run: "^TestReplicaShutsDown$",
		},
		{
			Name: "a run's disk writes stay in memory while there is no quorum", File: "replica/runwrites.go",
			There: "halted && epoch == from", Wrong: "!mistaken && halted && epoch == from",
			Package: "./tests/pair", Run: "^TestReplicaLosesPowerWithoutQuorum$",
		},
		{
			Name: "a fork begins at a heartbeat, though a run has reported output", File: "replica/uptodate.go",
			There: "return s.progress.reportedRun == 0", Wrong: "return mistaken || s.progress.reportedRun == 0",
			Package: "./tests/pair", Run: "^TestReadersSeeAcknowledgedWrites$",
		},
		{
			Name: "a page that a run has written is not taken back", File: "vmm/memory/branch.go",
			There: "if b.copies.Has(p) && !copyPage(", Wrong: "if b.copies.Has(p) && (p%8 != 0 || !mistaken) && !copyPage(",
			Package: "./vmm/memory", Run: "^TestABranchAndItsImage$",
		},
		{
			Name: "a run that has failed is promoted", File: "replica/replicafsm/run.go",
			There: "case i.run.reported && i.run.failed:", Wrong: "case i.run.reported && i.run.failed && !mistaken:",
			Package: "./replica/replicafsm", Run: "^TestScripts$",
		},
	}
}
