package process

import (
	"context"
	"errors"
	"io/fs"
	"os"
	"syscall"
	"time"

	"github.com/pollux-ha/pollux/cluster/host/backups"
	"github.com/pollux-ha/pollux/cluster/link"
)

// BackupJob is a backup that a process has been ordered to make.
type BackupJob struct {
	Dir       string
	process   *Process
	began     time.Time
	files     map[string]fs.FileInfo // raw ones, or else:
	set       *backups.Set
	written   chan struct{} // closed when the daemon has let go of the set
	unwritten error         // why it could not write it

	done chan struct{} // closed when the following are there
	end  time.Time
	err  error
}

// BackupMade is one that is whole.
type BackupMade struct {
	At     time.Time // when it was
	Took   time.Duration
	Number int   // of its images; 0: it has raw files
	Bytes  int64 // that its files take
}

func (p *Process) newBackupJob(dir string) *BackupJob {
	return &BackupJob{Dir: dir, process: p, began: time.Now(), done: make(chan struct{})}
}

// finish is called once, by whoever takes the job out of Process.backup. why is "" if the backup is whole.
func (j *BackupJob) finish(why string) {
	if j == nil {
		return
	}
	if j.end = time.Now(); why != "" {
		j.err = errors.New(why)
	}
	close(j.done)
}

// Wait returns when the backup is over, and the next one can be made in its directory. It may take as long as that file system hangs. The error is
// backups.ErrDamaged if the backup needed something of an earlier one that is.
func (j *BackupJob) Wait(ctx context.Context) (BackupMade, error) {
	select {
	case <-j.done:
	case <-j.process.exited:
	case <-ctx.Done():
		return BackupMade{}, ctx.Err()
	}
	if j.set != nil {
		select {
		case <-j.written:
		case <-ctx.Done():
			return BackupMade{}, ctx.Err()
		}
	}
	select {
	case <-j.done:
	default:
		return BackupMade{}, errors.New(backupCutOff)
	}
	if errors.Is(j.unwritten, backups.ErrDamaged) { // the process passes on the words alone
		return BackupMade{}, j.unwritten
	}
	if j.err != nil {
		return BackupMade{}, j.err
	}
	made := BackupMade{At: j.end, Took: j.end.Sub(j.began)}
	if j.set != nil {
		made.Number, made.Bytes = j.set.Made()
	}
	for path := range j.files {
		if info, err := os.Lstat(path); err == nil {
			made.Bytes += info.Sys().(*syscall.Stat_t).Blocks * 512 // they are sparse
		}
	}
	return made, nil
}

const backupCutOff = "the guest's process has ended, or could not be reached, before the backup was whole"

// Stop has the process give the backup up, unless it is over.
func (j *BackupJob) Stop() error {
	select {
	case <-j.done:
		return nil
	default:
		return j.process.StopBackup()
	}
}

// StopBackup has the process give up the backup that it makes.
func (p *Process) StopBackup() error {
	if !p.Follows(link.OrderBackupStop) {
		return errors.New("the guest's process is of an earlier version, which can't stop a backup")
	}
	p.Order(link.OrderBackupStop)
	return nil
}
