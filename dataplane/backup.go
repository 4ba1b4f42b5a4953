package dataplane

import (
	"context"
	"errors"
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

// backups copy the disks of this process's copy to files that the daemon has made.
type backups struct {
	mu    sync.Mutex
	path  string      // of the next one
	files []*os.File  // of it, by disk, as far as they have come; nil: none was ordered, or it was refused
	here  int         // so many have
	last  *ipc.Backup // that has begun, or was refused; nil: there is none
	// cancel ends the last one that has begun; nil: none has. Only whoever follows orders uses it.
	cancel context.CancelCauseFunc

	refreshing atomic.Bool // see refreshTracking
}

var errBackupStopped = errors.New("the backup was cancelled by a user")

// stop gives up the backup under way, if any.
func (b *backups) stop() {
	if b.cancel != nil {
		b.cancel(errBackupStopped)
	}
}

// take takes one more file. files are all, once the last has come, and the backup counts as begun; an error says that there will be none.
func (b *backups) take(o ipc.Order, f *os.File, disks int) (files []*os.File, err error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	switch {
	case b.last != nil && !b.last.Done:
		return nil, errors.New("the guest's disks are being backed up already")
	case f == nil || o.Disk < 0 || o.Disk >= disks || o.Files < 1 || o.Files > disks:
		return nil, errors.New("the backup request names no disk of the guest")
	case !o.Again: // the daemon may have ended before it had sent all files of the one before
		b.closeAll()
		b.path, b.files = o.Path, make([]*os.File, disks)
	case b.files == nil || b.path != o.Path || b.files[o.Disk] != nil:
		f.Close() // an order before this one was refused, and people know why
		return nil, nil
	}
	b.files[o.Disk] = f
	if b.here++; b.here < o.Files {
		return nil, nil
	}
	files, b.files, b.here = b.files, nil, 0
	b.last = &ipc.Backup{Path: o.Path, Turn: b.turn()}
	return files, nil
}

// turn is the number of the next backup. b.mu is held.
func (b *backups) turn() int {
	if b.last == nil {
		return 1
	}
	return b.last.Turn + 1
}

// refuse tells why there is no backup that was ordered, unless another one is under way.
func (b *backups) refuse(path, why string) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.last != nil && !b.last.Done {
		return
	}
	b.closeAll()
	b.last = &ipc.Backup{Path: path, Done: true, Error: why, Turn: b.turn()}
}

// closeAll gives up a backup whose files have not all come. b.mu is held.
func (b *backups) closeAll() {
	for _, f := range b.files {
		if f != nil {
			f.Close()
		}
	}
	b.files, b.here = nil, 0
}

func (b *backups) close() {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.closeAll()
}

// set changes what is told of the backup under way.
func (b *backups) set(change func(*ipc.Backup)) {
	b.mu.Lock()
	defer b.mu.Unlock()
	now := *b.last
	change(&now)
	b.last = &now
}

func (b *backups) tell(s *ipc.Status) {
	b.mu.Lock()
	defer b.mu.Unlock()
	s.Backup = b.last
}

// backUp takes a file for a backup, and begins it with the last one. The file is this process's from now on.
func (p *process) backUp(o ipc.Order, f *os.File) {
	files, err := p.backups.take(o, f, len(p.store.Sizes()))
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
	ctx, cancel := context.WithCancelCause(context.Background())
	p.backups.cancel = cancel
	p.watchers.Go(func() {
		defer cancel(nil)
		go func() {
			select {
			case <-p.stopped: // the guest has been stopped, or its copy is of no use any more
				cancel(nil)
			case <-ctx.Done():
			}
		}()
		to, options, note := targets(o, files, func() (raftstate.Epoch, error) { return p.awaitUpToDate(ctx) })
		// A daemon that does not read must not keep the process from its end.
		defer context.AfterFunc(ctx, func() {
			for _, f := range files {
				if f != nil && o.Stream {
					_ = f.SetDeadline(time.Unix(1, 0))
				}
			}
		})()
		copyAll := p.store.Backup
		if o.Stream && o.MemoryRoom > 0 {
			copyAll = (&snapshot{p: p, memory: ipc.MemoryStream{Conn: f}, room: o.MemoryRoom, alone: o.Alone}).take
		}
		options.Progress = func(done, all int64) {
			p.backups.set(func(b *ipc.Backup) { b.Bytes, b.Of = done, all })
		}
		scanned, err := copyAll(ctx, to, options)
		warnings := p.reportTracking(scanned)
		if err != nil && errors.Is(context.Cause(ctx), errBackupStopped) {
			err = errBackupStopped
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
		p.backups.set(func(b *ipc.Backup) {
			if b.Done, b.Note = true, strings.TrimSpace(note()+"\n"+strings.Join(warnings, "\n")); err != nil {
				b.Error = err.Error()
			}
		})
		p.change("")
	})
}

// checkpointTimeout is how long a backup of a replica waits to hear from the primary.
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

// targets are the files of a backup as the store takes them: files, or the daemon's connection. note is what the daemon has said in the end.
func targets(o ipc.Order, files []*os.File, upToDate func() (raftstate.Epoch, error)) (to []store.Target, options store.BackupOptions, note func() string) {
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

// streamOptions connect a backup with the daemon. That dates it when it answers ipc.StreamNear, so it must include every
// write that was acknowledged before.
func streamOptions(o ipc.Order, first *ipc.BackupDisk, upToDate func() (raftstate.Epoch, error)) (options store.BackupOptions) {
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
