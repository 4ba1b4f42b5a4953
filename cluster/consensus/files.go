package consensus

import (
	"crypto/rand"
	"encoding/hex"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/hashicorp/raft"
	raftboltdb "github.com/hashicorp/raft-boltdb/v2"
	"go.etcd.io/bbolt"
	bbolterrors "go.etcd.io/bbolt/errors"
	"go.uber.org/zap"

	"github.com/pollux-ha/pollux/cluster/pki"
	"github.com/pollux-ha/pollux/storage/durable"
)

// files is a voter's persistent state: its Raft ID, the log with the votes, and the snapshots.
type files struct {
	id    string
	store *raftboltdb.BoltStore
	snaps snapshots
}

// logFile holds the log and the votes.
const logFile = "raft.db"

// ErrLocked means that a daemon has the log open.
var ErrLocked = errors.New("the log is locked: another daemon uses this state_dir")

// openFiles opens the persistent state in dir, and creates it if necessary.
func openFiles(dir string, role pki.Role, name string, log *zap.Logger) (files, error) {
	if err := durable.MkdirAll(dir, 0o700); err != nil {
		return files{}, err
	}
	db := filepath.Join(dir, logFile)
	id, err := openID(dir, db, role, name)
	if err != nil {
		return files{}, err
	}
	f := files{id: id}
	if f.store, err = openLog(db); err != nil {
		return files{}, err
	}
	if f.snaps.FileSnapshotStore, err = raft.NewFileSnapshotStoreWithLogger(dir, snapshotRetain, raftLogger(log)); err == nil {
		f.snaps.dir = dir
		f.snaps.reserveInode()
		if err = f.check(dir); err == nil {
			err = f.raiseTerm()
		}
	}
	if err != nil {
		return files{}, errors.Join(err, f.store.Close())
	}
	// Persist the directory entries of the snapshot directory, and of a log whose creation crashed just before this
	// step.
	if err := durable.SyncDir(dir); err != nil {
		return files{}, errors.Join(err, f.store.Close())
	}
	return f, nil
}

// check returns an error if the start of the log is missing and no snapshot covers it. The library would panic.
func (f *files) check(dir string) error {
	first, err := f.store.FirstIndex()
	if err != nil {
		return fmt.Errorf("read the log: %w", err)
	}
	list, err := f.snaps.List()
	if err != nil {
		return fmt.Errorf("look for snapshots: %w", err)
	}
	if first > 1 && (len(list) == 0 || list[0].Index < first-1) {
		return fmt.Errorf("the log in %s begins with entry %d, and there is no snapshot of earlier entries: move the directory away, and this voter rejoins under a new ID", dir, first)
	}
	return nil
}

// openLog opens the log. A new log is created under a temporary name, because a power failure during creation would
// leave a file that bbolt can't open, and the voter would not start.
func openLog(db string) (*raftboltdb.BoltStore, error) {
	if _, err := os.Stat(db); errors.Is(err, fs.ErrNotExist) {
		tmp := db + ".new"
		if err := os.Remove(tmp); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return nil, fmt.Errorf("create the log: %w", err)
		}
		s, err := openBolt(tmp)
		if err == nil {
			err = s.Close()
		}
		if err == nil {
			err = durable.Rename(tmp, db)
		}
		if err != nil {
			return nil, fmt.Errorf("create the log: %w", err)
		}
	}
	durable.DisableCOW(db)
	s, err := openBolt(db)
	if errors.Is(err, bbolterrors.ErrTimeout) {
		return nil, ErrLocked
	}
	if err != nil {
		return nil, fmt.Errorf("open the log %s: %w; if this persists, move it away: this voter rejoins under a new ID", db, err)
	}
	reserve(db)
	return s, nil
}

func openBolt(path string) (*raftboltdb.BoltStore, error) {
	return raftboltdb.New(raftboltdb.Options{Path: path, BoltOptions: &bbolt.Options{Timeout: time.Second, NoFreelistSync: true}})
}

// openID returns the Raft ID that belongs to the log in dir. If there is no log it generates a new ID, because a voter
// that lost its log must not return under the ID with which it voted and acknowledged entries.
func openID(dir, db string, role pki.Role, name string) (string, error) {
	path := filepath.Join(dir, "id")
	b, err := os.ReadFile(path)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return "", err
	}
	_, dbErr := os.Stat(db)
	if dbErr != nil && !errors.Is(dbErr, fs.ErrNotExist) {
		return "", dbErr
	}
	switch hasID := err == nil; {
	case dbErr == nil && !hasID:
		return "", fmt.Errorf("%s is missing beside the log: move the directory away, and this voter rejoins under a new ID", path)
	case dbErr == nil:
		id := strings.TrimSpace(string(b))
		if n, r, ok := splitRaftID(id); !ok || n != name || r != role {
			return "", fmt.Errorf("the log in this directory belongs to %q, but this member is %s %s", id, role, name)
		}
		return id, nil
	}
	var nonce [8]byte
	rand.Read(nonce[:])
	id := raftID(role, name, hex.EncodeToString(nonce[:]))
	return id, durable.WriteFile(path, []byte(id+"\n"), 0o600)
}
