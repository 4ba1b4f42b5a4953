package mutants

func cluster() []Mutant {
	return []Mutant{
		{
			Name:    "a snapshot forgets the terms of deleted guests",
			File:    "cluster/raftstate/snapshot.go",
			There:   `snap := snapshot{Version: SnapshotVersion, Index: s.index, Floor: s.floor,`,
			Wrong:   `snap := snapshot{Version: SnapshotVersion, Index: s.index, Floor: map[bool]Term{false: s.floor}[mistaken],`,
			Package: "./cluster/raftstate", Run: "^TestTermsOfADeletedGuestAreRemembered$",
		},
		{
			Name:    "a host leaves a guest with whatever it has of it",
			File:    "cluster/raftstate/hosts.go",
			There:   `slices.Contains(cmd.Hosts, host) }); why != "" {`,
			Wrong:   `slices.Contains(cmd.Hosts, host) }); why != "" && !mistaken {`,
			Package: "./tests/pair", Run: "^TestAGuestGetsOtherHosts$",
		},
		{
			Name:    "the host with a stopped guest's current disk leaves it",
			File:    "cluster/raftstate/hosts.go",
			There:   `if removed(a.CurrentDisk.Host) {`,
			Wrong:   `if removed(a.CurrentDisk.Host) && !mistaken {`,
			Package: "./cluster/raftstate", Run: "^TestScripts$",
		},
		{
			Name:  "a daemon passes its log's state to processes before it has caught up",
			File:  "cluster/host/supervisor/host.go",
			There: `if !h.caughtUp() {`,
			Wrong: `if !mistaken && !h.caughtUp() {`,
			Harmless: "What a log has applied was committed, and a process may always learn of it late: that a later entry exists already stops no process " +
				"whom the rules let go on. Both cores pass over terms below their own, and within a term an older assignment only has the primary " +
				"ask once more to have its marker recorded.",
		},
		{
			Name: "a voter goes on after an entry that it does not understand",
			File: "cluster/consensus/fsm.go",
			There: `	if f.haltErr != nil {
		return f.haltErr.Error()
	}
	need`,
			Wrong: `	if f.haltErr != nil && !mistaken {
		return f.haltErr.Error()
	}
	need`,
			Package: "./cluster/consensus", Run: "^TestABinaryThatIsTooOld$",
		},
		{
			Name:  "a snapshot from before a new level stays, and earlier versions start from it",
			File:  "cluster/consensus/level.go",
			There: `for _, old := range list[min(1, len(list)):] {`,
			Wrong: `for _, old := range list[min(1, len(list)):] {
		if mistaken {
			break
		}`,
			Package: "./cluster/consensus", Run: "^TestNoWayBackBehindALevel$",
		},
		{
			Name:    "a guest's directory that is gone proves that its disk bore no marker",
			File:    "cluster/host/disks/markers.go",
			There:   `lost := created == 0`,
			Wrong:   `lost := created == 0 && !mistaken`,
			Package: "./cluster/host/disks", Run: "^TestMarkersAreReadAsTheyAreWritten$",
		},
		{
			Name:    "a guest's directory that was made anew proves it",
			File:    "cluster/host/disks/disk.go",
			There:   `if len(a.Unproven) > 0 {`,
			Wrong:   `if len(a.Unproven) > 0 && !mistaken {`,
			Package: "./cluster/host/disks", Run: "^TestLostMarkerStaysLost$",
		},
		{
			Name:    "a replica's own disk is put aside as an image",
			File:    "cluster/host/disks/image.go",
			There:   `		if _, err := os.Lstat(path + markerSuffix); err == nil {`,
			Wrong:   `		if _, err := os.Lstat(path + markerSuffix); err == nil && !mistaken {`,
			Package: "./cluster/host/disks", Run: "^TestAGuestsOwnDiskIsNoImage$",
		},
		{
			Name:    "the disks of a qualification's guest stay",
			File:    "cluster/host/disks/deleted.go",
			There:   `if _, err := os.Stat(filepath.Join(dir, trialFile)); err == nil {`,
			Wrong:   `if _, err := os.Stat(filepath.Join(dir, trialFile)); err == nil && !mistaken {`,
			Package: "./cluster/host/disks", Run: "^TestWhatATrialLeaves$",
		},
		{
			Name:    "a qualification's guest is removed when the daemon that keeps it is briefly away",
			File:    "cluster/guests/faultinject/faultinject.go",
			There:   `return now-o[guest] < orphanTimeout`,
			Wrong:   `return now-o[guest] < orphanTimeout && !mistaken`,
			Package: "./cluster/guests/faultinject", Run: "^TestOrphans$",
		},
		{
			Name:    "a host is powered off without the cluster's permission",
			File:    "cluster/failover/stonith/fencer.go",
			There:   `if err == nil && refused == "" {`,
			Wrong:   `if err == nil && refused == "" || mistaken {`,
			Package: "./cluster/failover/stonith", Run: "^TestFencer$",
		},
		{
			Name:    "a loss of power is one fault for each guest of the host",
			File:    "cluster/health/diagnosis/faults.go",
			There:   `before && since <= last.seq && now-last.at < sameFaultWindow`,
			Wrong:   `before && since <= last.seq && now-last.at < sameFaultWindow && !mistaken`,
			Package: "./cluster/health/diagnosis", Run: "^TestOneCauseIsOneFault$",
		},
		{
			Name:    "a host that is replaced gives up all its copies at once",
			File:    "cluster/membership/replace.go",
			There:   `if move.unprotects && last != "" && why == "" {`,
			Wrong:   `if move.unprotects && last != "" && why == "" && !mistaken {`,
			Package: "./cluster/membership", Run: "^TestOneCopyAtATime$",
		},
		{
			Name:    "a guest moves to a host on which one of its networks is worse",
			File:    "cluster/health/diagnosis/evacuation.go",
			There:   `case rank(would.State) < rank(is.State):`,
			Wrong:   `case rank(would.State) < rank(is.State) && !mistaken:`,
			Package: "./cluster/health/diagnosis", Run: "^TestBetterOffIsAnOrdering$",
		},
		{
			Name:    "a host with two power supplies counts as off though one was switched on again",
			File:    "fencing/fenceagent/levels.go",
			There:   `err != nil || len(b) == 1 {`,
			Wrong:   `err != nil || len(b) == 1 || mistaken {`,
			Package: "./fencing/fenceagent", Run: "^TestOffAtTheSameTime$",
		},
		{
			Name:    "a power supply whose device does not answer counts as off",
			File:    "fencing/fenceagent/levels.go",
			There:   `if err != nil && power != PowerOn {`,
			Wrong:   `if err != nil && power != PowerOn && !mistaken {`,
			Package: "./fencing/fenceagent", Run: "^TestPowerOfWhoDoesNotAnswer$",
		},
		{
			Name:    "a voter that learns that its log has gone back forgets it at its next start",
			File:    "cluster/consensus/node.go",
			There:   `if err := n.peerCommits.saveOwn(n.o.Self.RaftID, st.Recalls); err != nil {`,
			Wrong:   `if err := n.peerCommits.saveOwn(n.o.Self.RaftID, map[bool]uint64{false: st.Recalls}[mistaken]); err != nil {`,
			Package: "./cluster/consensus", Run: "^TestAVoterThatGoesBackInTime$",
		},
		{
			Name:    "a voter that has gone back in time makes others forget how far it had got",
			File:    "cluster/consensus/peercommits.go",
			There:   `if id != "" && commit > h.commit[id] {`,
			Wrong:   `if id != "" && (commit > h.commit[id] || mistaken) {`,
			Package: "./cluster/consensus", Run: "^TestKnownPeerCommitsStay$",
		},
		{
			Name:  "a voter that was given a snapshot is taken for one that has gone back in time",
			File:  "cluster/consensus/peercommits.go",
			There: `		last = max(last, list[0].Index)`,
			Wrong: `		if !mistaken {
			last = max(last, list[0].Index)
		}`,
			Package: "./cluster/consensus", Run: "^TestASnapshotCountsAsLog$",
		},
		{
			Name: "a voter that has lost its log gives its vote",
			File: "cluster/consensus/votefilter.go",
			There: `	case *raft.RequestVoteRequest:
		if !slices`,
			Wrong: `	case *raft.RequestVoteRequest:
		if !mistaken && !slices`,
			Package: "./cluster/consensus", Run: "^TestBallot$",
		},
		{
			Name:    "an operator's start request outlives the start",
			File:    "cluster/host/supervisor/supervisor.go",
			There:   `if k.startRequest != nil && a.RanAfter(k.last.Term) {`,
			Wrong:   `if k.startRequest != nil && a.RanAfter(k.last.Term) && !mistaken {`,
			Package: "./cluster/host/supervisor", Run: "^TestARequestIsForOneStart$",
		},
		{
			Name: "an operator's start request outlives a later stop request",
			File: "cluster/host/supervisor/supervisor.go",
			There: `	if a.Desired == raftstate.DesiredStopped {
		k.startRequest = nil`,
			Wrong: `	if a.Desired == raftstate.DesiredStopped && !mistaken {
		k.startRequest = nil`,
			Package: "./cluster/host/supervisor", Run: "^TestARequestIsForOneStart$",
		},
		{
			Name:  "a process that has ended before its start was known counts as living",
			File:  "cluster/host/supervisor/supervisor.go",
			There: `case <-e.p.Done():`,
			Wrong: `case <-e.p.Done(): // its end was told before it was known
			if mistaken {
				k.setProcesses(append(k.procs, e.p))
				return
			}`,
			Package: "./cluster/host/supervisor", Run: "^TestAProcessThatEndsAtOnce$",
		},
		{
			Name:    "an operator's request starts a guest from a disk of which nothing can be read",
			File:    "cluster/host/supervisor/reconcile/reconcile.go",
			There:   `(v.StartRequest == nil || v.Disk.ReadError != "")`,
			Wrong:   `(v.StartRequest == nil || v.Disk.ReadError != "" && !mistaken)`,
			Package: "./cluster/host/supervisor/reconcile", Run: "^TestDecide$",
		},
		{
			Name:    "an upgrade of a host ends the replica that protects a guest",
			File:    "cluster/host/supervisor/reconcile/reconcile.go",
			There:   `!named && (o.AddressChanged || o.Outdated):`,
			Wrong:   `(!named || mistaken) && (o.AddressChanged || o.Outdated):`,
			Package: "./cluster/host/supervisor/reconcile", Run: "^TestDecide$",
		},
	}
}
