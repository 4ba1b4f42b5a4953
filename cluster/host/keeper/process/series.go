package process

import (
	"errors"
	"fmt"
	"os"

	"go.uber.org/zap"
	"golang.org/x/sys/unix"

	"github.com/pollux-ha/pollux/cluster/base/hostfile"
	"github.com/pollux-ha/pollux/cluster/host/backups"
	"github.com/pollux-ha/pollux/cluster/link"
)

// ErrNoSeries says that a process can't tell the daemon what its disks hold. Until level 3: there are such processes.
var ErrNoSeries = errors.New("the guest's process is of an earlier version, which makes no series of backups: bring it to the installed one with `pollux guest renew`")

// BackupSeries has the process tell what its disks hold, and writes the next backup of a series in a directory. names are those of the disks' series; "":
// that disk is left out.
func (p *Process) BackupSeries(dir string, names []string, about backups.Description, targets hostfile.Targets) (*BackupJob, error) {
	if !p.Follows(link.BackupStreams) {
		return nil, ErrNoSeries
	}
	job := p.newBackupJob(dir)
	return job, p.orderBackup(job, func() ([]link.Message, error) {
		root, err := targets.OpenDir(dir)
		if err != nil {
			return nil, fmt.Errorf("open the directory of the backup: %w", err)
		}
		set, err := backups.Begin(root, names)
		if err != nil {
			return nil, fmt.Errorf("make the files of the backup: %w", err)
		}
		if err := set.Describe(about); err != nil {
			return nil, errors.Join(err, set.Close())
		}
		mine, orders, err := connect(names)
		if err != nil {
			set.Close()
			return orders, err
		}
		job.set, job.written = set, make(chan struct{})
		go func() {
			defer close(job.written)
			if job.unwritten = backups.Receive(set, mine); job.unwritten != nil {
				p.log.Warn("no backup", zap.String("path", dir), zap.Error(job.unwritten))
			}
		}()
		return orders, nil
	})
}

// connect makes a connection, and an order with its other end for each disk.
func connect(names []string) (mine *os.File, orders []link.Message, err error) {
	ends, err := unix.Socketpair(unix.AF_UNIX, unix.SOCK_STREAM|unix.SOCK_CLOEXEC|unix.SOCK_NONBLOCK, 0)
	if err != nil {
		return nil, nil, fmt.Errorf("connect the process with the backup: %w", err)
	}
	defer unix.Close(ends[1])
	mine = os.NewFile(uintptr(ends[0]), "backup")
	for i, name := range names {
		if name == "" {
			continue
		}
		fd, err := unix.FcntlInt(uintptr(ends[1]), unix.F_DUPFD_CLOEXEC, 0)
		if err != nil {
			mine.Close()
			return nil, orders, fmt.Errorf("connect the process with the backup: %w", err)
		}
		orders = append(orders, link.Message{Order: &link.Order{Disk: i, Stream: true}, File: os.NewFile(uintptr(fd), name)})
	}
	return mine, orders, nil
}
