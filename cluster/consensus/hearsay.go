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

// A voter on a virtual machine can be taken back to a snapshot, and a state directory be restored from a backup. Such a voter has
// promised things that it does not know any more, and could help somebody to lead who never heard of them. So the members remember how
// far each other's log had been committed, by its Raft id. A voter asks them before it takes part, and again and again while it does:
// where one knows more of it than it does itself, its log is put aside, and it joins anew, under a new id.
//
// What a member remembers is some seconds old, and lost with it. Nobody can help where all who knew are away.

const (
	hearsayFile  = "heard.json"
	hearsayEvery = time.Minute // it is written, at most
	recallTime   = 500 * time.Millisecond
	asideSuffix  = ".reverted"
)

// ErrReverted says that this member's log is older than what it had once acknowledged.
var ErrReverted = errors.New("this member's log was rolled back")

// hearsay is how far other voters had got, by their Raft id: the highest commit index that each has told.
type hearsay struct {
	path string

	saving  sync.Mutex // held while the file is written; mu is not: a disk that hangs must keep no member from an answer
	mu      sync.Mutex
	commit  map[string]uint64
	changed bool
	saved   time.Time
}

func openHearsay(dir string) (*hearsay, error) {
	h := &hearsay{path: filepath.Join(dir, hearsayFile), commit: map[string]uint64{}}
	b, err := os.ReadFile(h.path)
	if errors.Is(err, fs.ErrNotExist) {
		return h, nil
	}
	if err != nil {
		return nil, fmt.Errorf("read the saved state of other voters: %w", err)
	}
	if json.Unmarshal(b, &h.commit) != nil || h.commit == nil {
		h.commit = map[string]uint64{} // it is worth less than this member's start
	}
	return h, nil
}

func (h *hearsay) note(id string, commit uint64) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if id != "" && commit > h.commit[id] {
		h.commit[id], h.changed = commit, true
	}
}

func (h *hearsay) of(id string) uint64 {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.commit[id]
}

// save writes it, now and then, without those who are no servers any more.
func (h *hearsay) save(servers []raft.Server, now time.Time) error {
	h.saving.Lock()
	defer h.saving.Unlock()
	h.mu.Lock()
	if !h.changed || len(servers) == 0 || now.Sub(h.saved) < hearsayEvery {
		h.mu.Unlock()
		return nil
	}
	maps.DeleteFunc(h.commit, func(id string, _ uint64) bool {
		return !slices.ContainsFunc(servers, func(s raft.Server) bool { return string(s.ID) == id })
	})
	kept := maps.Clone(h.commit)
	h.changed = false
	h.mu.Unlock()
	err := h.write(kept)
	h.mu.Lock()
	defer h.mu.Unlock()
	if err != nil {
		h.changed = true
		return err
	}
	h.saved = now
	return nil
}

// keep writes down at once how far this member's own log had got, by somebody's word: the next start goes by it, whoever answers then.
func (h *hearsay) keep(id string, commit uint64) error {
	h.note(id, commit)
	h.saving.Lock()
	defer h.saving.Unlock()
	h.mu.Lock()
	all := maps.Clone(h.commit)
	h.mu.Unlock()
	return h.write(all)
}

func (h *hearsay) write(commit map[string]uint64) error {
	b, err := json.Marshal(commit)
	if err == nil {
		err = durable.WriteFile(h.path, append(b, '\n'), 0o600)
	}
	if err != nil {
		return fmt.Errorf("save the state of other voters: %w", err)
	}
	return nil
}

// statusQuestion asks for a member's status, and for what it remembers of the one who asks.
type statusQuestion struct {
	RaftID string `json:"raft_id,omitempty"`
	Start  Start  `json:"start,omitzero"`
	At     string `json:"at,omitempty"` // where the asker is, if it has only just started
	// Moved says that the asker's state was copied or moved, and that it waits for all voters to answer.
	Moved bool `json:"moved,omitempty"`
}

// reverted says whether the log that was just opened is older than what this voter had acknowledged, by the word of the servers that its
// configuration names.
func (n *Node) reverted(f files) (error, error) {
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
	heard, err := openHearsay(n.o.Dir)
	if err != nil {
		return nil, err
	}
	if own := heard.of(f.id); own > last {
		return fmt.Errorf("%w: it ends with entry %d, and entry %d was committed here", ErrReverted, last, own), nil
	}
	c := n.config(f.id)
	c.Logger = raftLogger(zap.NewNop())
	_, trans := raft.NewInmemTransport("")
	state := newFSM()
	conf, err := raft.GetConfiguration(c, state, f.store, f.store, f.snaps, trans)
	if err != nil {
		return nil, fmt.Errorf("read the log: %w", errors.Join(state.why(), err))
	}
	return n.recall(f.id, last, conf.Servers)
}

// putAside moves a log away that has gone back in time.
func putAside(dir string) (to string, err error) {
	to, err = durable.Unused(func(n int) string { return fmt.Sprintf("%s%s-%d", dir, asideSuffix, n) })
	if err != nil {
		return "", err
	}
	return to, durable.Rename(dir, to)
}
