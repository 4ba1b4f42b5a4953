package process

import (
	"errors"
	"slices"

	"github.com/pollux-ha/pollux/cluster/ipc"
)

// recentBackups limits ipc.Status.RecentBackups.
const recentBackups = 4

// backup is one under way. Its zero value is for none.
type backup struct {
	path  string
	job   *BackupJob
	after int // the turn of the process's last backup before this one
}

// orderBackup gives the process the orders that prepare makes, one for each disk, with its file. Orders that come with an error have their files closed.
func (p *Process) orderBackup(job *BackupJob, prepare func() ([]ipc.Message, error)) (err error) {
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
	orders, err := prepare()
	defer func() {
		if err == nil {
			return
		}
		for _, m := range orders {
			m.File.Close()
		}
		p.mu.Lock()
		p.backup = backup{}
		p.mu.Unlock()
	}()
	if err != nil {
		return err
	}
	if len(orders) == 0 {
		return errors.New("the guest has no writable disk")
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.hasEnded() {
		return errEnded
	}
	p.backup.job = job
	if p.status != nil { // whoever looks now is not told how the last one has ended
		s := *p.status
		s.Backup = &ipc.Backup{Path: dir}
		p.status = &s
	}
	for i, m := range orders {
		m.Order.Kind, m.Order.Path, m.Order.Files, m.Order.Again = ipc.OrderBackup, dir, len(orders), i > 0
		p.orders = append(p.orders, m)
	}
	p.wake()
	return nil
}

// backedUp takes what the process tells of its last backup, and returns what is to be told of it, as dumped does for a dump. p.mu is held.
func (p *Process) backedUp(b *ipc.Backup) *ipc.Backup {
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

// giveUpBackup ends a backup that the process does not finish.
func (p *Process) giveUpBackup() {
	p.mu.Lock()
	p.backup.job.finish(backupCutOff)
	p.backup = backup{}
	p.mu.Unlock()
}

// dropOrders gives up orders that the process has not got.
func (p *Process) dropOrders(orders []ipc.Message) {
	backsUp := false
	for _, m := range orders {
		if m.File != nil {
			m.File.Close()
		}
		backsUp = backsUp || m.Order != nil && m.Order.Kind == ipc.OrderBackup
	}
	if backsUp {
		go p.giveUpBackup() // p.mu may be held
	}
}
