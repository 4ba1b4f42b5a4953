package mutants

func disks() []Mutant {
	return []Mutant{
		{
			Name:    "the buffer of a write that waits for the replica is reused",
			File:    "vmm/diskio/queue.go",
			There:   `r.written()); kept {`,
			Wrong:   `r.written()); kept && !mistaken {`,
			Package: "./vmm/diskio", Run: "^TestKeptWritesAreNotReused$",
		},
		{
			Name:    "a copy is opened on whatever device has its name",
			File:    "replica/store/store.go",
			There:   `if err := blockdev.CheckSame(d.Name(), m.Device, d.device); err != nil {`,
			Wrong:   `if err := blockdev.CheckSame(d.Name(), m.Device, d.device); err != nil && !mistaken {`,
			Package: "./replica/store", Run: "^TestDevicesThatAreRefused$",
		},
		{
			Name:    "what others have written to a device is not noticed",
			File:    "replica/writeintent/file.go",
			There:   `if r.cfg.Devices != ([16]byte{}) && (`,
			Wrong:   `if r.cfg.Devices != ([16]byte{}) && !mistaken && (`,
			Package: "./replica/store", Run: "^TestLifeOfACopyOnADevice$",
		},
		{
			Name:    "a new term's marker is not written where an older one is there",
			File:    "replica/store/store.go",
			There:   `if m.State == diskstate.Current && m.Term >= term {`,
			Wrong:   `if m.State == diskstate.Current && (m.Term >= term || mistaken) {`,
			Package: "./replica/store", Run: "^TestMarkersFollowTheTerms$",
		},
		{
			Name: "after a switchover the peer's writes are journalled before this host's own are durable",
			File: "replica/store/store.go",
			There: `		err := s.w.flush()
		if err == nil {`,
			Wrong: `		var err error
		if !mistaken {
			err = s.w.flush()
		}
		if err == nil {`,
			Package: "./tests/crash", Run: "^TestOwnWritesComeBeforeThePeers$",
		},
		{
			Name:    "a resync overwrites a region before its previous content is durable",
			File:    "storage/undolog/undolog.go",
			There:   `if len(l.dirty) == 0 {`,
			Wrong:   `if mistaken || len(l.dirty) == 0 {`,
			Package: "./tests/crash", Run: "^TestPreviousCopySurvivesEveryCrash$",
		},
		{
			Name:  "a journal is replayed onto disks that were being overwritten",
			File:  "replica/store/store.go",
			There: `diskstate.Worst(s.marks).State == diskstate.Inconsistent {`,
			Wrong: `diskstate.Worst(s.marks).State == diskstate.Inconsistent && !mistaken {`,
			Harmless: "The journal is void, durably, before the first block is overwritten (BeginResync), and holds records again only once the " +
				"markers state that the disks are whole (settled). A loss of power between the markers and the voiding leaves records for disks that " +
				"are still untouched: with them they are as of a newer epoch. Of a disk that is gone, and was made anew, nothing is promised.",
		},
		{
			Name:  "the journal is void before the disks are marked as torn",
			File:  "replica/store/store.go",
			There: `	// The markers come first:`,
			Wrong: `	if mistaken {
		if err := s.w.discard(); err != nil {
			return err
		}
	}
	// The markers come first:`,
			Package: "./tests/crash", Run: "^TestDisksAreMarkedBeforeTheirJournalIsVoid$",
		},
		{
			Name:    "disks are marked as whole before they are durable",
			File:    "replica/store/worker.go",
			There:   `if w.applied >= 8*syncBytes || jb.endsResync {`,
			Wrong:   `if w.applied >= 8*syncBytes || jb.endsResync && !mistaken {`,
			Package: "./tests/crash", Run: "^TestDisks.*$",
		},
		{
			Name:    "epochs of a synchronization are reported as durable",
			File:    "replica/store/worker.go",
			There:   `if w.pending == 0 && w.err == nil && !w.direct && w.newest != 0 {`,
			Wrong:   `if w.pending == 0 && w.err == nil && (!w.direct || mistaken) && w.newest != 0 {`,
			Package: "./replica/store", Run: "^TestLifeOfACopy$",
		},
		{
			Name:    "a disk that is gone is replaced by an empty one that counts as it did",
			File:    "replica/store/store.go",
			There:   `if d.Created && m.State != diskstate.None {`,
			Wrong:   `if d.Created && m.State != diskstate.None && !mistaken {`,
			Package: "./replica/store", Run: "^TestALostDiskIsNotBlank$",
		},
		{
			Name:  "a replica's record of changes begins before its disks are durable",
			File:  "replica/store/record.go",
			There: `	if err := s.w.syncDisks(); err != nil {`,
			Wrong: `	if mistaken {
		_ = s.record.Commit(id)
		return nil
	}
	if err := s.w.syncDisks(); err != nil {`,
			Package: "./replica/store", Run: "^TestABaseIsOfDurableDisks$",
		},
		{
			Name: "a primary's record of changes begins before its disks are durable",
			File: "replica/store/record.go",
			There: `	if err := r.Sync(); err != nil {
		return err
	}
	if err := r.s.advanceGenerations()`,
			Wrong: `	if err := r.Sync(); err != nil && !mistaken {
		return err
	}
	if err := r.s.advanceGenerations()`,
			Package: "./replica/store", Run: "^TestABaseIsOfDurableDisks$",
		},
		{
			Name:    "changed block tracking ignores what was written just before a crash",
			File:    "storage/cbt/tracker.go",
			There:   `t.markStale(Blocks(offset, n))`,
			Wrong:   `if !mistaken { t.markStale(Blocks(offset, n)) }`,
			Package: "./tests/crash", Run: "^TestTrackingSurvivesEveryPowerLoss$",
		},
		{
			Name:    "the checksum of a block's old content is cached during a backup",
			File:    "storage/cbt/tracker.go",
			There:   `if p.written.Has(block) ||`,
			Wrong:   `if !mistaken && p.written.Has(block) ||`,
			Package: "./replica/store", Run: "^TestBackupOfAGuestThatOverwritesEverything$",
		},
		{
			Name:    "a record of changes begins on the peer's report while this host's own guest writes",
			File:    "replica/store/record.go",
			There:   `if s.Base() == id || s.isPrimary.Load() || !s.record.Begin(id) {`,
			Wrong:   `if s.Base() == id || s.isPrimary.Load() && !mistaken || !s.record.Begin(id) {`,
			Package: "./replica/store", Run: "^TestRejoin$",
		},
		{
			Name: "the journal is overwritten before its header says what is on the disks",
			File: "replica/journal/journal.go",
			There: `	if last > j.done {
`,
			Wrong: `	if last > j.done && !mistaken {
`,
			Package: "./tests/crash", Run: "^TestDisks.*$",
		},
		{
			Name: "a journal is replayed beyond a gap",
			File: "replica/journal/replay.go",
			There: `		if s.first > next {
`,
			Wrong: `		if s.first > next && !mistaken {
`,
			Package: "./tests/crash", Run: "^TestDisks.*$",
		},
		{
			Name: "the journal is void before the disks are durable",
			File: "replica/store/worker.go",
			There: `	if err := w.syncDisks(); err != nil {
		return err
	}
	if !w.hasRecords {`,
			Wrong: `	if mistaken {
		return w.discard()
	}
	if err := w.syncDisks(); err != nil {
		return err
	}
	if !w.hasRecords {`,
			Package: "./tests/crash", Run: "^TestDisks.*$",
		},
		{
			Name: "space in the journal is free before the disks are durable",
			File: "replica/store/worker.go",
			There: `	if err := w.syncDisks(); err != nil {
		return err
	}
	if w.j == nil {`,
			Wrong: `	if err := error(nil); mistaken {
		if w.j != nil {
			err = w.j.Done(w.number)
		}
		return err
	}
	if err := w.syncDisks(); err != nil {
		return err
	}
	if w.j == nil {`,
			Package: "./tests/crash", Run: "^TestDisks.*$",
		},
		{
			Name: "epochs are reported as durable before the journal is",
			File: "replica/store/worker.go",
			There: `	if err := w.j.Sync(); err != nil {
		w.failJobs(jobs, err)`,
			Wrong: `	if mistaken {
		w.durable.Store(uint64(jobs[len(jobs)-1].epoch))
	} else if err := w.j.Sync(); err != nil {
		w.failJobs(jobs, err)`,
			Package: "./tests/crash", Run: "^TestDisks.*$",
		},
		{
			Name: "an older term's report outdates a newer marker",
			File: "replica/store/store.go",
			There: `m.State == diskstate.Current && m.Term >= term {
				return false
			}
			m.State, m.Since`,
			Wrong: `m.State == diskstate.Current && m.Term >= term && !mistaken {
				return false
			}
			m.State, m.Since`,
			Package: "./replica/store", Run: "^TestLifeOfACopy$",
		},
		{
			Name:    "a replica takes epochs for as long as its journal has space, though its disks have none",
			File:    "replica/store/diskfull.go",
			There:   `time.Since(r.since) >= diskFullTimeout {`,
			Wrong:   `time.Since(r.since) >= diskFullTimeout && !mistaken {`,
			Package: "./tests/crash", Run: "^TestReplicaDoesNotWaitForSpaceForLong$",
		},
		{
			Name:    "a buffer of a resync is reused before it is on the disk",
			File:    "replica/store/worker.go",
			There:   `w.directBytes += journal.Size(r.writes)`,
			Wrong:   "w.directBytes += journal.Size(r.writes)\nif mistaken {\ncheckpoint.Recycle(r.writes)\n}",
			Package: "./replica/store", Run: "^TestQueuedWritesKeepTheirBuffers$",
		},
		{
			Name:    "epochs are journalled but not applied while a marker waits for disk space",
			File:    "replica/store/worker.go",
			There:   `w.backlog, w.interleave = nil, false`,
			Wrong:   `w.backlog, w.interleave = nil, w.interleave && mistaken`,
			Package: "./replica/store", Run: "^TestEpochsKeepTheirOrderWhileAMarkerWaitsForSpace$",
		},
	}
}
