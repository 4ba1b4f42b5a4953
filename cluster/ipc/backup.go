package ipc

import "slices"

// OrderBackup has the process copy its disks as of one moment. It comes once for each disk, with the file that this one is copied to. Path is
// the directory of all, Disk the disk's number, and Files how many are to come.
const OrderBackup = "backup"

// OrderBackupStop has the process give up the backup that it makes, if any.
const OrderBackupStop = "backup-stop"

// Backup is a guest's disks in files of the host of one of its copies.
type Backup struct {
	Path  string `json:"path"` // their directory
	Done  bool   `json:"done"`
	Bytes int64  `json:"bytes,omitempty"` // that have been copied, of the Of that must be read
	Of    int64  `json:"of,omitempty"`
	Error string `json:"error,omitempty"` // why there is none
	// Turn counts the backups that the process was ordered to make, this one included: two may have the same directory.
	Turn int `json:"turn"`
	// Note says what was written, where the files are a series: one line for each.
	Note string `json:"note,omitempty"`
}

// BackupOutcome is how a Backup has ended.
type BackupOutcome struct {
	Path  string `json:"path"`
	Error string `json:"error,omitempty"`
	Note  string `json:"note,omitempty"`
}

// BackupInto returns the state of the last backup into a directory; nil if none is known.
func (s *Status) BackupInto(dir string) *Backup {
	if s.Backup == nil || s.Backup.Path == dir {
		return s.Backup
	}
	for _, o := range slices.Backward(s.RecentBackups) {
		if o.Path == dir {
			return &Backup{Path: dir, Done: true, Error: o.Error, Note: o.Note}
		}
	}
	return nil
}
