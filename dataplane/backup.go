package dataplane

import (
	"context"
	"errors"
	"fmt"
	"os"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"go.uber.org/zap"

	"github.com/pollux-ha/pollux/audit"
	"github.com/pollux-ha/pollux/cluster/ipc"
	"github.com/pollux-ha/pollux/cluster/raftstate"
	"github.com/pollux-ha/pollux/replica/store"
	"github.com/pollux-ha/pollux/storage/cbt"
)

// backups tracks the copying of this process's disks to files that the daemon has created.
type backups struct {
	mu       sync.Mutex
	path     string      // of the pending backup
	files    []*os.File  // its files received so far, by disk; nil if none is pending or it was refused
	received int         // number of files received
	last     *ipc.Backup // the latest backup that was started or refused, or nil
	// cancel cancels the latest started backup, and is nil before the first. Only the goroutine in runCommands uses it.
	cancel context.CancelCauseFunc

	refreshing atomic.Bool // see refreshTracking
	followers  sync.Map    // the *store.Follower of each site; see sendChanges
}

var errBackupStopped = errors.New("the backup was cancelled")

// stop cancels the running backup, if any.
func (b *backups) stop(reason string) {
	switch {
	case b.cancel == nil:
	case reason == "":
		b.cancel(fmt.Errorf("%w by a user", errBackupStopped))
	default:
		b.cancel(fmt.Errorf("%w: %s", errBackupStopped, reason))
	}
}

// addFile adds one file to the pending backup. With the last file it marks the backup as started and returns all files. An
// error means that the backup will not run.
func (b *backups) addFile(o ipc.Command, f *os.File, disks int) (files []*os.File, err error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	switch {
	case b.last != nil && !b.last.Done:
		return nil, errors.New("the guest's disks are being backed up already")
	case f == nil || o.Disk < 0 || o.Disk >= disks || o.Files < 1 || o.Files > disks:
		return nil, errors.New("the backup request names no disk of the guest")
	case !o.Again: // the daemon may have exited before it sent all files of the previous backup
		b.closeAll()
		b.path, b.files = o.Path, make([]*os.File, disks)
	case b.files == nil || b.path != o.Path || b.files[o.Disk] != nil:
		f.Close() // an earlier command of this backup was refused, which has been reported
		return nil, nil
	}
	b.files[o.Disk] = f
	if b.received++; b.received < o.Files {
		return nil, nil
	}
	files, b.files, b.received = b.files, nil, 0
	b.last = &ipc.Backup{Path: o.Path, Turn: b.nextSeq()}
	return files, nil
}

// nextSeq returns the number of the next backup. The caller must hold b.mu.
func (b *backups) nextSeq() int {
	if b.last == nil {
		return 1
	}
	return b.last.Turn + 1
}

// refuse records why a requested backup was refused, unless another one is running.
func (b *backups) refuse(path, why string) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.last != nil && !b.last.Done {
		return
	}
	b.closeAll()
	b.last = &ipc.Backup{Path: path, Done: true, Error: why, Turn: b.nextSeq()}
}

// closeAll abandons a pending backup and closes its files. The caller must hold b.mu.
func (b *backups) closeAll() {
	for _, f := range b.files {
		if f != nil {
			f.Close()
		}
	}
	b.files, b.received = nil, 0
}

func (b *backups) close() {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.closeAll()
}

// update updates the reported status of the running backup.
func (b *backups) update(change func(*ipc.Backup)) {
	b.mu.Lock()
	defer b.mu.Unlock()
	updated := *b.last
	change(&updated)
	b.last = &updated
}

func (b *backups) addStatus(s *ipc.Status) {
	b.mu.Lock()
	defer b.mu.Unlock()
	s.Backup = b.last
}

// backUp takes ownership of one file of a backup, and starts the backup once it has all files.
func (p *process) backUp(o ipc.Command, f *os.File) {
	files, err := p.backups.addFile(o, f, len(p.store.Sizes()))
	if err != nil {
		if f != nil {
			f.Close()
		}
		p.backups.refuse(o.Path, err.Error())
		p.roles.Refused(err.Error())
		return
	}
	if files == nil {
		return
	}
	ctx, cancel := p.untilStopped()
	p.backups.cancel = cancel
	p.watchers.Go(func() {
		defer cancel(nil)
		to, options, note := backupTargets(o, files, func() (raftstate.Epoch, error) { return p.awaitUpToDate(ctx) })
		// A daemon that stops reading must not block the process's exit.
		defer context.AfterFunc(ctx, func() {
			for _, f := range files {
				if f != nil && o.Stream {
					_ = f.SetDeadline(time.Unix(1, 0))
				}
			}
		})()
		copyAll := p.store.Backup
		if o.Stream && o.MemoryBufferBytes > 0 {
			copyAll = (&snapshot{p: p, memory: ipc.MemoryStream{Conn: f}, bufferBytes: o.MemoryBufferBytes, solo: o.MayPause}).take
		}
		options.Progress = func(done, all int64) {
			p.backups.update(func(b *ipc.Backup) { b.Bytes, b.Of = done, all })
		}
		scanned, err := copyAll(ctx, to, options)
		warnings := p.reportTracking(scanned)
		if err != nil && errors.Is(context.Cause(ctx), errBackupStopped) {
			err = context.Cause(ctx)
		}
		for _, f := range files {
			if f != nil {
				err = errors.Join(err, f.Close())
			}
		}
		detail := map[string]any{"path": o.Path, "read_bytes": scanned.ReadBytes}
		if err != nil {
			detail["error"] = err.Error()
			p.log.Warn("no backup", zap.String("path", o.Path), zap.Error(err))
		}
		p.events.Note(audit.GuestBackup, detail)
		p.backups.update(func(b *ipc.Backup) {
			if b.Done, b.Note = true, strings.TrimSpace(note()+"\n"+strings.Join(warnings, "\n")); err != nil {
				b.Error = err.Error()
			}
		})
		p.notifyChange("")
	})
}

// untilStopped returns a context that ends when the guest has stopped, or this copy is obsolete.
func (p *process) untilStopped() (context.Context, context.CancelCauseFunc) {
	ctx, cancel := context.WithCancelCause(context.Background())
	go func() {
		select {
		case <-p.stopped:
			cancel(nil)
		case <-ctx.Done():
		}
	}()
	return ctx, cancel
}

// checkpointTimeout is how long a backup on a replica waits for a message from the primary.
const checkpointTimeout = 30 * time.Second

// awaitUpToDate waits until this copy has every acknowledged write, and returns its last epoch.
func (p *process) awaitUpToDate(ctx context.Context) (raftstate.Epoch, error) {
	ctx, cancel := context.WithTimeout(ctx, checkpointTimeout)
	defer cancel()
	epoch, err := p.roles.Side().AwaitUpToDate(ctx)
	if err == nil && epoch == 0 {
		epoch = p.status().EpochCaptured
	}
	return epoch, err
}

var (
	_ store.Dated       = (*ipc.BackupDisk)(nil)
	_ store.Suspectable = (*ipc.BackupDisk)(nil)
)

// backupTargets wraps a backup's files, which are regular files or connections to the daemon, as store targets. note
// returns the daemon's final note.
func backupTargets(o ipc.Command, files []*os.File, upToDate func() (raftstate.Epoch, error)) (to []store.Target, options store.BackupOptions, note func() string) {
	to = make([]store.Target, len(files))
	var disks []*ipc.BackupDisk
	for i, f := range files {
		switch {
		case f == nil:
		case o.Stream:
			d := &ipc.BackupDisk{Conn: f, Number: i}
			to[i], disks = d, append(disks, d)
		default:
			to[i] = store.File{File: f}
		}
	}
	if len(disks) == 0 {
		return to, options, func() string { return "" }
	}
	return to, streamOptions(o, disks[0], upToDate), func() string { return disks[len(disks)-1].Note }
}

// streamOptions returns the options of a backup that is streamed to the daemon. The daemon timestamps the backup when
// it answers ipc.StreamNear, so the backup must include every write acknowledged before then.
func streamOptions(o ipc.Command, first *ipc.BackupDisk, upToDate func() (raftstate.Epoch, error)) (options store.BackupOptions) {
	if o.Near {
		options.Before = func() error {
			if err := first.Near(); err != nil {
				return err
			}
			epoch, err := upToDate()
			first.Epoch = uint64(epoch)
			return err
		}
	}
	if o.StreamOptions == nil {
		return options
	}
	if o.StreamOptions.Reflink {
		options.Cloner = ipc.Cloner{Conn: first.Conn}
	}
	if options.After, options.ReserveBytes = first.Past, o.StreamOptions.ReserveBytes; o.StreamOptions.Track {
		options.Baseline = func(number int) (cbt.Baseline, error) {
			disk := ipc.BackupDisk{Conn: first.Conn, Number: number}
			if name, err := disk.Baseline(); name == "" {
				return nil, err
			}
			return func(segment int64, into *cbt.Sums) error { return disk.Sums(segment, into[:]) }, nil
		}
	}
	return options
}
