package ipc

import (
	"os"
	"strconv"
)

// CapBackupReflink is in Hello.Capabilities if the process supports StreamOptions.Reflink.
const CapBackupReflink = "backup-reflink"

// Cloner asks the daemon to clone a process's disks. The process never has a snapshot's files, so it can't alter them
// later.
type Cloner struct{ Conn *os.File }

// Identify sends the inode of a disk's file. The daemon aborts the backup if it has opened a different file.
func (c Cloner) Identify(disk int, inode uint64) error {
	return (&BackupDisk{Conn: c.Conn, Number: disk}).send(StreamInode, int64(inode), 0, nil)
}

// Clone clones the first chunk of [offset, end), and returns the offset at which to continue.
func (c Cloner) Clone(disk int, offset, end int64) (int64, error) {
	d := &BackupDisk{Conn: c.Conn, Number: disk}
	if err := d.send(StreamClone, offset, end-offset, nil); err != nil {
		return 0, err
	}
	next, err := d.answer()
	if err != nil {
		return 0, err
	}
	return strconv.ParseInt(next, 10, 64)
}
