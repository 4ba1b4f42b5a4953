package process

import (
	"context"
	"errors"

	"github.com/pollux-ha/pollux/cluster/ipc"
)

// BackupJob is a backup that a process has been asked to make.
type BackupJob struct {
	Dir     string
	process *Process
	done    chan struct{} // closed when err is set
	err     error
}

func (p *Process) newBackupJob(dir string) *BackupJob {
	return &BackupJob{Dir: dir, process: p, done: make(chan struct{})}
}

// finish is called once, by the code that removes the job from Process.backup. why is "" on success.
func (j *BackupJob) finish(why string) {
	if j == nil {
		return
	}
	if why != "" {
		j.err = errors.New(why)
	}
	close(j.done)
}

// Wait returns when the process has reported the end of the backup, and accepts the next one.
func (j *BackupJob) Wait(ctx context.Context) error {
	select {
	case <-j.done:
		return j.err
	case <-j.process.exited:
		return errors.New(backupInterrupted)
	case <-ctx.Done():
		return ctx.Err()
	}
}

const backupInterrupted = "the guest's process exited or became unreachable before the backup was complete"

// Stop asks the process to cancel the backup, unless it has finished.
func (j *BackupJob) Stop() error {
	select {
	case <-j.done:
		return nil
	default:
		return j.process.StopBackup("")
	}
}

// StopBackup cancels the process's running backup. reason is "" if a user has asked for that.
func (p *Process) StopBackup(reason string) error {
	if !p.Supports(ipc.CommandBackupStop) {
		return errors.New("the guest's process runs an earlier version, which can't stop a backup")
	}
	p.Send(ipc.Command{Kind: ipc.CommandBackupStop, Reason: reason})
	return nil
}
