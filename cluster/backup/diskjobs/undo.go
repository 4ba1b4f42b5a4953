package diskjobs

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/pollux-ha/pollux/audit"
	"github.com/pollux-ha/pollux/cluster/hostinfo"
	"github.com/pollux-ha/pollux/internal/throttle"
)

// A restore keeps the disks that it replaces as a snapshot, the undo point. The host with the current disks writes it
// while the restoring host, often another one, stages the new disks and polls it. The restore commits after both.
const (
	// UndoRetention is how long an undo point is kept, unless guests need its disk space.
	UndoRetention = 24 * time.Hour
)

// Requests between the two hosts. Both are idempotent.
const (
	saveUndo    = "save-undo"
	discardUndo = "discard-undo"
)

func undoName(restore string) string { return "undo-" + restore[:min(len(restore), 8)] }

// saveUndo begins the undo point for a restore, or reports its progress.
func (d *Manager) saveUndo(o Request) hostinfo.DiskJob {
	o.Kind, o.Snapshot, o.Note, o.undo = hostinfo.JobSnapshot, undoName(o.ID), "the disks that a restore replaced", true
	return d.runSubjob(o, hostinfo.JobRestore, func(ctx context.Context, j *job) error {
		defer j.watch(ctx, func() error { return d.staysStopped(o.Guest) })()
		_, err := d.find(o.Guest, o.Snapshot) // an earlier daemon may have finished it
		if err != nil {
			err = d.snapshot(ctx, j)
		}
		if err == nil {
			d.deps.Records.Note(audit.GuestSnapshot, o.Guest, 0, map[string]any{"what": "saved before a restore", "snapshot": o.Snapshot})
		}
		return err
	})
}

// discardUndo removes the undo point of a restore that has failed.
func (d *Manager) discardUndo(ctx context.Context, o Request) error {
	if !d.stopSubjob(ctx, o) {
		return nil
	}
	if n, err := d.find(o.Guest, undoName(o.ID)); err == nil {
		return d.remove(ctx, n, deleted)
	}
	return nil
}

// askUndoHost sends a request about the undo point of a restore.
func (d *Manager) askUndoHost(ctx context.Context, j *job, kind string) (Found, error) {
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	return d.Send(ctx, j.UndoHost, Request{Kind: kind, ID: j.ID, Guest: j.Guest, From: Origin{Guest: j.Guest}, Operator: j.Operator, Needs: j.UndoNeeds, held: true})
}

// awaitUndo has the undo point of a restore written, and stops the restore if that fails. Once staged is true, the
// job's progress shows that of the undo point.
func (d *Manager) awaitUndo(ctx context.Context, j *job, staged *atomic.Bool) {
	for lastReply := time.Now(); ; {
		f, err := d.askUndoHost(ctx, j, saveUndo)
		switch {
		case err != nil && time.Since(lastReply) < subjobLease:
		case err != nil || f.Undo.Error != "":
			j.stop(fmt.Errorf("the current disks can't be saved on %s (--no-undo restores without saving them): %w", j.UndoHost, cmp.Or(err, errors.New(f.Undo.Error))))
		case f.Undo.Done:
			return
		default:
			if lastReply = time.Now(); staged.Load() {
				j.step("saving the current disks on " + j.UndoHost)
				j.setProgress(f.Undo.Bytes, f.Undo.OfBytes)
			}
		}
		if !throttle.Sleep(ctx, watchInterval) {
			return
		}
	}
}

// stageWithUndo runs stage while the undo point, if the restore has one, is written.
func (d *Manager) stageWithUndo(ctx context.Context, j *job, stage func() error) error {
	if j.UndoHost == "" {
		return stage()
	}
	var staged atomic.Bool
	var undo sync.WaitGroup
	undo.Go(func() { d.awaitUndo(ctx, j, &staged) })
	err := stage()
	if staged.Store(true); err != nil {
		j.stop(err)
	}
	undo.Wait()
	return err
}

// abandonUndo discards the undo point of a restore that has changed nothing.
func (d *Manager) abandonUndo(j *job) {
	if j.UndoHost != "" {
		_, _ = d.askUndoHost(d.deps.Tasks.Context(), j, discardUndo) // otherwise it expires
	}
}

// discards reports whether a restore replaces a guest's disks without an undo point.
func (o Request) discards() bool { return o.Spec == nil && o.UndoHost == "" }

// confirmDiscard waits for a quorum before such a restore commits: a host that is cut off may have missed a hold.
func (d *Manager) confirmDiscard(ctx context.Context, j *job) error {
	if !j.discards() {
		return nil
	}
	for j.step("checking for holds"); ; {
		ask, end := context.WithTimeout(ctx, callTimeout)
		err := d.deps.Catalog.CatchUp(ask)
		if end(); err == nil {
			return d.deps.Catalog.CheckDiscard(j.Guest)
		}
		if !throttle.Sleep(ctx, retryDelay) {
			return context.Cause(ctx)
		}
	}
}
