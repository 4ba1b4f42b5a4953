package consensus

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"

	"github.com/hashicorp/raft"

	"github.com/pollux-ha/pollux/storage/durable"
)

// snapshots wraps the library's snapshot store to survive a power failure on any file system. The library syncs a
// snapshot's content and its directory's name, but not the entries in that directory.
type snapshots struct {
	*raft.FileSnapshotStore
	dir string
}

// reserveInode reserves an inode by creating the file that the library creates and removes at startup to test its
// permissions. The member must be able to start even if the file system has no free inodes by then.
func (s snapshots) reserveInode() {
	// If this fails, the next start needs a free inode, as this one did.
	_ = os.WriteFile(filepath.Join(s.dir, "snapshots", "permTest"), nil, 0o600)
}

// Create begins a snapshot.
func (s snapshots) Create(v raft.SnapshotVersion, index, term uint64, conf raft.Configuration, confIndex uint64, t raft.Transport) (raft.SnapshotSink, error) {
	sink, err := s.FileSnapshotStore.Create(v, index, term, conf, confIndex, t)
	if err != nil {
		return nil, err
	}
	return &snapshotSink{SnapshotSink: sink, dir: filepath.Join(s.dir, "snapshots", sink.ID()+".tmp")}, nil
}

type snapshotSink struct {
	raft.SnapshotSink
	dir string // empty after Close
}

// Close makes the snapshot durable, after which the log before it may be compacted. A second call does nothing.
func (s *snapshotSink) Close() error {
	if s.dir == "" {
		return nil
	}
	dir := s.dir
	s.dir = ""
	if err := durable.SyncDir(dir); err != nil {
		return errors.Join(fmt.Errorf("end the snapshot: %w", err), s.Cancel())
	}
	return s.SnapshotSink.Close()
}
