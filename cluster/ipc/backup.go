package ipc

import "slices"

// CommandBackup makes the process copy its disks as of one point in time. It is sent once per disk, with that disk's
// target file. Path is the backup's directory, Disk the disk's index, and Files the number of messages.
const CommandBackup = "backup"

// CommandBackupStop cancels the running backup, if any.
const CommandBackupStop = "backup-stop"

// Backup is the state of a backup of a guest's disks to files on the primary's or the replica's host.
type Backup struct {
	Path  string `json:"path"` // the directory of the files
	Done  bool   `json:"done"`
	Bytes int64  `json:"bytes,omitempty"` // copied so far, out of Of
	Of    int64  `json:"of,omitempty"`
	Error string `json:"error,omitempty"` // why the backup failed
	// Turn counts the backups requested of the process, including this one. It distinguishes backups to the same
	// directory.
	Turn int `json:"turn"`
	// Note describes what was written if the files belong to a series, with one line per file.
	Note string `json:"note,omitempty"`
}

// BackupOutcome is the result of a finished Backup.
type BackupOutcome struct {
	Path  string `json:"path"`
	Error string `json:"error,omitempty"`
	Note  string `json:"note,omitempty"`
}

// BackupInto returns the state of the last backup into dir, or nil if none is known.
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
