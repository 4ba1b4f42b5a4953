package process

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	"go.uber.org/zap"

	"github.com/pollux-ha/pollux/cluster/base/hostfile"
	"github.com/pollux-ha/pollux/cluster/link"
)

// ErrNoBackup says that a process can't copy its disks. Until level 3: there are such processes.
var ErrNoBackup = errors.New("the guest's process is of an earlier version, which makes no backups: bring it to the installed one with `pollux guest renew`")

// backup is one under way, whose files this daemon has made. Its zero value is for none.
type backup struct {
	path  string
	files map[string]fs.FileInfo
	job   *BackupJob
	after int // the turn of the process's last backup before this one
}

// Backup has the process copy its disks into new files in a directory. names are theirs, by disk; "": that one is left out.
func (p *Process) Backup(dir string, names []string, targets hostfile.Targets) (*BackupJob, error) {
	if !p.Follows(link.OrderBackup) {
		return nil, ErrNoBackup
	}
	files := make(map[string]fs.FileInfo)
	job := p.newBackupJob(dir)
	job.files = files
	return job, p.orderBackup(job, func() (orders []link.Message, err error) {
		for i, name := range names {
			if name == "" {
				continue
			}
			path := filepath.Join(dir, name)
			f, info, err := create(targets, path)
			if err != nil {
				return orders, fmt.Errorf("make a file of the backup: %w", err)
			}
			files[path] = info
			orders = append(orders, link.Message{Order: &link.Order{Disk: i}, File: f})
		}
		return orders, nil
	})
}

// orderBackup gives the process the orders that prepare makes, one for each disk, with its file. Until the backup is whole the files of the job
// are removed if there is none. Orders that come with an error have their files closed, too.
func (p *Process) orderBackup(job *BackupJob, prepare func() ([]link.Message, error)) (err error) {
	dir, files := job.Dir, job.files
	p.mu.Lock()
	var last link.Backup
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
		p.removeBackup(files)
		p.mu.Lock()
		p.backup = backup{}
		p.mu.Unlock()
	}()
	if err != nil {
		return err
	}
	if len(orders) == 0 {
		return errors.New("the guest has no disk that it writes to")
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.hasEnded() { // which removes the files that it knows of
		return errEnded
	}
	p.backup.files, p.backup.job = files, job
	if p.status != nil { // whoever looks now is not told how the last one has ended
		s := *p.status
		s.Backup = &link.Backup{Path: dir}
		p.status = &s
	}
	for i, m := range orders {
		m.Order.Kind, m.Order.Path, m.Order.Files, m.Order.Again = link.OrderBackup, dir, len(orders), i > 0
		p.orders = append(p.orders, m)
	}
	p.wake()
	return nil
}

// backedUp takes what the process tells of its last backup, and returns what is to be told of it, as dumped does for a dump. p.mu is held.
func (p *Process) backedUp(b *link.Backup) *link.Backup {
	now := p.backup
	switch {
	case now.path == "":
		return b
	case b == nil, b.Turn <= now.after:
		return &link.Backup{Path: now.path}
	case !b.Done:
		return b
	}
	p.backup = backup{}
	now.job.finish(b.Error)
	if b.Error != "" {
		go p.removeBackup(now.files)
	}
	return b
}

// giveUpBackup removes the files of a backup that the process does not finish.
func (p *Process) giveUpBackup() {
	p.mu.Lock()
	files := p.backup.files
	p.backup.job.finish(backupCutOff)
	p.backup = backup{}
	p.mu.Unlock()
	p.removeBackup(files)
}

// dropOrders gives up orders that the process has not got.
func (p *Process) dropOrders(orders []link.Message) {
	backsUp := false
	for _, m := range orders {
		if m.File != nil {
			m.File.Close()
		}
		backsUp = backsUp || m.Order != nil && m.Order.Kind == link.OrderBackup
	}
	if backsUp {
		go p.giveUpBackup() // the file system may hang
	}
}

// removeBackup removes the files of a backup that failed, unless somebody has put others in their place.
func (p *Process) removeBackup(files map[string]fs.FileInfo) {
	for path, made := range files {
		info, err := os.Lstat(path)
		if err == nil && os.SameFile(info, made) {
			err = os.Remove(path)
		}
		if err != nil && !errors.Is(err, fs.ErrNotExist) {
			p.log.Warn("remove a file of a backup that failed", zap.Error(err))
		}
	}
}
