package process

import (
	"errors"
	"fmt"
	"os"

	"golang.org/x/sys/unix"

	"github.com/pollux-ha/pollux/cluster/ipc"
)

// ErrNoSeries means that a process can't stream its disks to the daemon. Such processes exist before level 3.
var ErrNoSeries = errors.New("the guest's process runs an earlier version without incremental backups: upgrade it with `pollux guest renew`")

// Stream makes the process send its disks as of one point in time, over the returned connection, which the caller owns
// (backupstore.Receive). names selects the disks; an empty name skips that disk. path identifies the backup in the
// process's status and event. The process waits shortly before the point in time (ipc.StreamNear).
func (p *Process) Stream(path string, names []string, options ipc.StreamOptions) (*BackupJob, *os.File, error) {
	return p.stream(path, names, func(o *ipc.Command) { o.StreamOptions = &options })
}

// StreamWithMemory is like Stream, but includes the guest's memory as of the same point in time. bufferBytes and
// mayPause are ipc.Command's MemoryBufferBytes and MayPause.
func (p *Process) StreamWithMemory(path string, names []string, options ipc.StreamOptions, bufferBytes int64, mayPause bool) (*BackupJob, *os.File, error) {
	if !p.Supports(ipc.CapBackupMemory) { // before level 3
		return nil, nil, errors.New("the guest's process runs an earlier version without memory snapshots: upgrade it with `pollux guest renew`")
	}
	return p.stream(path, names, func(o *ipc.Command) {
		o.StreamOptions, o.MemoryBufferBytes, o.MayPause = &options, bufferBytes, mayPause
	})
}

// SendChanges makes the process send its disks for a site's standby (ipc.CommandSendChanges) over the returned connection,
// which the caller owns.
func (p *Process) SendChanges(c ipc.Changes) (*os.File, error) {
	if !p.Supports(ipc.CommandSendChanges) { // before level 6
		return nil, errors.New("the guest's process runs an earlier version without standby disks: upgrade it with `pollux guest renew`")
	}
	theirs, mine, err := socketPair()
	if err == nil {
		if raw, err := theirs.SyscallConn(); err == nil { // with the default buffer, each message needs several wakeups
			_ = raw.Control(func(fd uintptr) {
				_ = unix.SetsockoptInt(int(fd), unix.SOL_SOCKET, unix.SO_SNDBUFFORCE, ipc.MaxStreamData)
			})
		}
		p.sendWithSocket(ipc.Command{Kind: ipc.CommandSendChanges, Changes: &c}, theirs)
	}
	return mine, err
}

func (p *Process) stream(path string, names []string, complete func(*ipc.Command)) (job *BackupJob, conn *os.File, err error) {
	if !p.Supports(ipc.CapBackupStreams) {
		return nil, nil, ErrNoSeries
	}
	job = p.newBackupJob(path)
	err = p.startBackup(job, func() (commands []ipc.Message, err error) {
		conn, commands, err = connect(names)
		for _, m := range commands {
			complete(m.Command)
		}
		return commands, err
	})
	if err != nil && conn != nil {
		conn.Close()
	}
	return job, conn, err
}

// connect creates a connection, and returns one end and a command with the other end for each disk.
func connect(names []string) (mine *os.File, commands []ipc.Message, err error) {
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
			return nil, commands, fmt.Errorf("connect the process with the backup: %w", err)
		}
		commands = append(commands, ipc.Message{Command: &ipc.Command{Disk: i, Stream: true, Near: true}, File: os.NewFile(uintptr(fd), name)})
	}
	return mine, commands, nil
}
