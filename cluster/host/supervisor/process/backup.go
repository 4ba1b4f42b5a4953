package process

import (
	"errors"
	"slices"

	"github.com/pollux-ha/pollux/cluster/ipc"
)

// recentBackups limits ipc.Status.RecentBackups.
const recentBackups = 4

// backup is the running backup. The zero value means none.
type backup struct {
	path  string
	job   *BackupJob
	after int // Seq of the process's previous backup
}

// startBackup sends the commands that prepare returns, one per disk with its file. If prepare returns commands with an
// error, their files are closed.
func (p *Process) startBackup(job *BackupJob, prepare func() ([]ipc.Message, error)) (err error) {
	dir := job.Dir
	p.mu.Lock()
	var last ipc.Backup
	if p.status != nil && p.status.Backup != nil {
		last = *p.status.Backup
	}
	busy := p.backup.path != "" || last.Path != "" && !last.Done
	if !busy {
		p.backup = backup{path: dir, after: last.Turn}
	}
	p.mu.Unlock()
	if busy {
		return errors.New("the guest's disks are being backed up already")
	}
	commands, err := prepare()
	defer func() {
		if err == nil {
			return
		}
		for _, m := range commands {
			m.File.Close()
		}
		p.mu.Lock()
		p.backup = backup{}
		p.mu.Unlock()
	}()
	if err != nil {
		return err
	}
	if len(commands) == 0 {
		return errors.New("the guest has no writable disk")
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.hasExited() {
		return errExited
	}
	p.backup.job = job
	if p.status != nil { // hide the outcome of the previous backup from readers
		s := *p.status
		s.Backup = &ipc.Backup{Path: dir}
		p.status = &s
	}
	for i, m := range commands {
		m.Command.Kind, m.Command.Path, m.Command.Files, m.Command.Again = ipc.CommandBackup, dir, len(commands), i > 0
		p.commands = append(p.commands, m)
	}
	p.wake()
	return nil
}

// updateBackup processes the reported state of the last backup and returns the state to publish, like updateDump. The
// caller holds p.mu.
func (p *Process) updateBackup(b *ipc.Backup) *ipc.Backup {
	now := p.backup
	switch {
	case now.path == "":
		return b
	case b == nil, b.Turn <= now.after:
		return &ipc.Backup{Path: now.path}
	case !b.Done:
		return b
	}
	p.backup = backup{}
	kept := p.recentBackups[max(0, len(p.recentBackups)-recentBackups+1):]
	p.recentBackups = append(slices.Clone(kept), ipc.BackupOutcome{Path: b.Path, Error: b.Error, Note: b.Note})
	now.job.finish(b.Error)
	return b
}

// abortBackup fails a backup that the process will not finish.
func (p *Process) abortBackup() {
	p.mu.Lock()
	p.backup.job.finish(backupInterrupted)
	p.backup = backup{}
	p.mu.Unlock()
}

// dropCommands discards commands that were not delivered.
func (p *Process) dropCommands(commands []ipc.Message) {
	hasBackup := false
	for _, m := range commands {
		if m.File != nil {
			m.File.Close()
			if m.Command.Kind == ipc.CommandDump {
				go p.abortDump() // p.mu may be held
			}
		}
		hasBackup = hasBackup || m.Command != nil && m.Command.Kind == ipc.CommandBackup
	}
	if hasBackup {
		go p.abortBackup() // p.mu may be held
	}
}
