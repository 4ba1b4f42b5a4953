package restorepoints

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"time"
)

// operations repeats an entry to make it more likely.
var operations = slices.Concat(
	slices.Repeat([]*operation{backupPrimary, backupReplica, plannedBackup, snapshot, memorySnapshot, grow}, 3),
	[]*operation{
		clone, restoreByID, restoreByTime, revert, revertMemory, undo, deleteSnapshot, deleteSnapshot, deleteSnapshot,
		stop, start, suspend, moveReplica, moveReplica, moveReplica, switchover, switchover, addDisk, removeDisk, removeDisk,
		checkpoints, lockstep, alwaysLockstep, mirror, solo, lockPlan, unlockPlan, hold, release, release, release, release,
	})

func (r *run) play(steps int) {
	if r.opening(); r.storage == mixed {
		r.enableEncryption()
		r.insist(backupReplica)
		r.insist(memorySnapshot)
	}
	if r.storage.split() {
		r.openingSplit()
	}
	for range steps {
		r.take(r.draw())
		if turn := r.random.Int(); turn%3 == 0 {
			r.reread(r.points[turn/3%len(r.points)])
		}
	}
	r.closing()
	for _, p := range r.points {
		r.reread(p)
	}
	if r.storage.split() {
		r.checkVolumes()
	}
	r.report()
}

func (r *run) draw() (s step) {
	operations, faults := operations, faults
	if r.storage.split() {
		operations, faults = append(slices.Clip(operations), moveDisk, moveDisk), append(slices.Clip(faults), fillBulk, fillBulk, fillBulk)
	}
	for n := 2 + r.random.IntN(2); len(s.operations) < n; {
		o := pick(r.random, operations...)
		if r.possible(o) && !slices.ContainsFunc(s.operations, func(other *operation) bool { return other == o || o.group != none && o.group == other.group }) {
			s.operations = append(s.operations, o)
		}
	}
	if r.random.IntN(8) == 0 {
		s.first = pick(r.random, stop, suspend)
	}
	if r.random.IntN(8) == 0 {
		s.fault, s.outage, s.early = pick(r.random, faults...), 3*silence, r.random.IntN(3) == 0 && s.first == nil
		s.victim = cmp.Or(pick(r.random, r.before.Primary, r.before.Replica, ""), pick(r.random, members...))
	}
	return s
}

// enabledBy names the operation that makes another one possible.
var enabledBy = map[*operation]*operation{
	restoreByID: snapshot, restoreByTime: snapshot, revert: snapshot, deleteSnapshot: snapshot, revertMemory: memorySnapshot,
	undo: restoreByID, switchover: moveReplica, addDisk: removeDisk, removeDisk: addDisk, memorySnapshot: checkpoints, release: hold,
}

// insist repeats an operation until it succeeds. On a busy machine a spurious failover can get in the way.
func (r *run) insist(o *operation, others ...*operation) {
	for range 5 {
		if !r.possible(o) {
			r.insist(enabledBy[o])
			continue
		}
		before := r.counts[o.name].succeeded
		if r.take(step{operations: append(others, o)}); r.counts[o.name].succeeded > before {
			return
		}
		others = nil
	}
	r.t.Fatalf("%s never succeeds", o.name)
}

// opening has the cases that no run may miss.
func (r *run) opening() {
	r.insist(growDuringBackup)
	r.insist(removeDisk)
	replica := r.before.Replica
	r.take(step{operations: []*operation{backupReplica, snapshot}, member: replica, fault: isolate, victim: replica, early: true, outage: 5 * silence})

	r.eventually(func(ctx context.Context) error { return r.setPlan(ctx, r.api(witness), lockSeconds) })
	r.insist(solo, plannedBackup)
	r.insist(memorySnapshot, backupPrimary)
	r.checkSite(time.Time{})
	r.insist(hold, unlockPlan)
	r.insist(moveReplica, start, deleteSnapshot)
	r.insist(release)
	r.insist(alwaysLockstep, clone)
	r.eventually(func(context.Context) error {
		if r.settle(); replication(r.before) != "lockstep" {
			return errors.New("lockstep does not engage")
		}
		return nil
	})
	r.insist(backupReplica, addDisk)
	r.insist(mirror, snapshot)
	r.take(step{operations: []*operation{backupReplica, snapshot}, fault: killHost, victim: r.before.Primary, outage: silence})
	r.insist(backupReplica, switchover)
	r.take(step{first: stop, operations: []*operation{backupPrimary, checkpoints}})
	r.take(step{operations: []*operation{backupPrimary, snapshot}, fault: killHost, victim: r.before.Primary, outage: silence})
}

// closing runs the operations that have not succeeded yet, as is usual in a short run.
func (r *run) closing() {
	if r.held {
		r.insist(release)
	}
	r.awaitSiteCopy()
	for _, o := range operations {
		if r.counts[o.name].succeeded == 0 {
			r.insist(o)
		}
	}
}
