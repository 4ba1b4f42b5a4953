package consensus

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"time"

	"github.com/hashicorp/raft"
	"go.uber.org/zap"

	"github.com/pollux-ha/pollux/storage/durable"
)

// A voter in a VM can be reverted to a snapshot, and a state directory can be restored from a backup. Such a voter has
// forgotten entries that it acknowledged, and could help to elect a leader that lacks them. To detect this, members
// remember each other's commit index, by Raft ID. A voter asks the others before it takes part in Raft, and
// periodically afterwards. If one of them remembers an index beyond the end of its log, the voter moves the log aside
// and rejoins under a new ID.
//
// A remembered index is a few seconds old, and is lost with the member that holds it. A rollback goes undetected if all
// members that knew are unreachable.

const (
	peerCommitsFile     = "heard.json"
	peerCommitsInterval = time.Minute // minimum interval between writes of the file
	startupCheckTimeout = 500 * time.Millisecond
	revertedSuffix      = ".reverted"
)

// ErrReverted means that this member's log has lost entries that it once acknowledged.
var ErrReverted = errors.New("this member's log was rolled back")

// peerCommits holds the highest commit index that each other voter has reported, by Raft ID.
type peerCommits struct {
	path string

	saving  sync.Mutex // held instead of mu while the file is written, so that a hung disk can't block RPC responses
	mu      sync.Mutex
	commit  map[string]uint64
	changed bool
	saved   time.Time
}

func openPeerCommits(dir string) (*peerCommits, error) {
	h := &peerCommits{path: filepath.Join(dir, peerCommitsFile), commit: map[string]uint64{}}
	b, err := os.ReadFile(h.path)
	if errors.Is(err, fs.ErrNotExist) {
		return h, nil
	}
	if err != nil {
		return nil, fmt.Errorf("read the saved state of other voters: %w", err)
	}
	if json.Unmarshal(b, &h.commit) != nil || h.commit == nil {
		h.commit = map[string]uint64{} // a corrupt file must not keep this member from starting
	}
	return h, nil
}

func (h *peerCommits) record(id string, commit uint64) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if id != "" && commit > h.commit[id] {
		h.commit[id], h.changed = commit, true
	}
}

func (h *peerCommits) get(id string) uint64 {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.commit[id]
}

// save writes the file, at most once per peerCommitsInterval, and drops the IDs that are no longer in servers.
func (h *peerCommits) save(servers []raft.Server, now time.Time) error {
	h.saving.Lock()
	defer h.saving.Unlock()
	h.mu.Lock()
	if !h.changed || len(servers) == 0 || now.Sub(h.saved) < peerCommitsInterval {
		h.mu.Unlock()
		return nil
	}
	maps.DeleteFunc(h.commit, func(id string, _ uint64) bool {
		return !slices.ContainsFunc(servers, func(s raft.Server) bool { return string(s.ID) == id })
	})
	copied := maps.Clone(h.commit)
	h.changed = false
	h.mu.Unlock()
	err := h.write(copied)
	h.mu.Lock()
	defer h.mu.Unlock()
	if err != nil {
		h.changed = true
		return err
	}
	h.saved = now
	return nil
}

// saveOwn immediately persists this member's own commit index, as remembered by a peer. The next start then detects the
// rollback even if that peer does not respond.
func (h *peerCommits) saveOwn(id string, commit uint64) error {
	h.record(id, commit)
	h.saving.Lock()
	defer h.saving.Unlock()
	h.mu.Lock()
	all := maps.Clone(h.commit)
	h.mu.Unlock()
	return h.write(all)
}

func (h *peerCommits) write(commit map[string]uint64) error {
	b, err := json.Marshal(commit)
	if err == nil {
		err = durable.WriteFile(h.path, append(b, '\n'), 0o600)
	}
	if err != nil {
		return fmt.Errorf("save the state of other voters: %w", err)
	}
	return nil
}

// statusRequest requests a member's status, and what it remembers about the caller.
type statusRequest struct {
	RaftID string `json:"raft_id,omitempty"`
	Start  Start  `json:"start,omitzero"`
	At     string `json:"at,omitempty"` // the caller's address; set only while it is starting
	// Moved is true if the caller's state was copied or moved, and it is waiting for all voters to respond.
	Moved bool `json:"moved,omitempty"`
}

// checkReverted checks whether the log that was just opened has lost entries that this voter acknowledged, by asking the
// servers in its configuration. The first result wraps ErrReverted if so. The second is any other error.
func (n *Node) checkReverted(f files) (error, error) {
	last, err := f.store.LastIndex()
	if err != nil {
		return nil, fmt.Errorf("read the log: %w", err)
	}
	if list, err := f.snaps.List(); err != nil {
		return nil, fmt.Errorf("look for snapshots: %w", err)
	} else if len(list) > 0 {
		last = max(last, list[0].Index)
	}
	if last == 0 {
		return nil, nil
	}
	commits, err := openPeerCommits(n.o.Dir)
	if err != nil {
		return nil, err
	}
	if own := commits.get(f.id); own > last {
		return fmt.Errorf("%w: it ends with entry %d, and entry %d was committed here", ErrReverted, last, own), nil
	}
	c := n.config(f.id)
	c.Logger = raftLogger(zap.NewNop())
	_, trans := raft.NewInmemTransport("")
	state := newFSM()
	conf, err := raft.GetConfiguration(c, state, f.store, f.store, f.snaps, trans)
	if err != nil {
		return nil, fmt.Errorf("read the log: %w", errors.Join(state.haltError(), err))
	}
	return n.checkWithPeers(f.id, last, conf.Servers)
}

// moveAside renames the directory of a rolled-back log, and returns the new path.
func moveAside(dir string) (to string, err error) {
	to, err = durable.Unused(func(n int) string { return fmt.Sprintf("%s%s-%d", dir, revertedSuffix, n) })
	if err != nil {
		return "", err
	}
	return to, durable.Rename(dir, to)
}
