package consensus

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"

	"github.com/hashicorp/raft"
	"go.uber.org/zap"

	"github.com/pollux-ha/pollux/cluster/pki"
	"github.com/pollux-ha/pollux/cluster/raftstate"
)

// If a majority is permanently lost, an operator can recover the cluster from one member. That member's log becomes the
// cluster's log: entries that only the others had are lost, and all of its own count as committed. Recovery writes a
// snapshot in which it is the only voter, and from which the abandoned members are removed. The remaining members
// follow it, and are promoted to voters as usual.
//
// The abandoned members may return, even as a majority of their old configuration. So the snapshot's index and term are
// far beyond those of any log they can have: their entries can never follow it, and never count as newer. A member that
// learns that it was abandoned shuts down (ErrRemoved).
const (
	// recoveryEntries and recoveryTerms are the jumps in index and term. They exceed how far a log can grow without a
	// quorum, and the number of elections that will ever be held.
	recoveryEntries = 1 << 20
	recoveryTerms   = 1 << 32
)

// LogSummary summarizes the log of a member that is not running.
type LogSummary struct {
	Self     string // its Raft ID
	Servers  []Voter
	Members  []Member
	Guests   []raftstate.Assignment
	Last     uint64 // index of the newest entry
	LastTerm uint64
	// Removed is set if the log itself records this member's removal. It wraps ErrRemoved.
	Removed error `json:"-"`
}

// Offline gives access to the log of a member whose daemon is not running.
type Offline struct {
	files   files
	config  *raft.Config
	trans   raft.Transport
	servers []raft.Server // the configuration in the log; set by Summarize
}

// OpenOffline opens the log in dir. It returns an error, and creates nothing, if there is no log.
func OpenOffline(dir string, role pki.Role, name string, log *zap.Logger) (*Offline, error) {
	if _, err := os.Stat(filepath.Join(dir, "raft.db")); errors.Is(err, fs.ErrNotExist) {
		return nil, fmt.Errorf("there is no log in %s: the cluster can't be recovered from this member", dir)
	}
	f, err := openFiles(dir, role, name, log)
	if err != nil {
		return nil, err
	}
	c := raft.DefaultConfig()
	c.LocalID, c.Logger, c.NoLegacyTelemetry = raft.ServerID(f.id), raftLogger(log), true
	_, trans := raft.NewInmemTransport("")
	return &Offline{files: f, config: c, trans: trans}, nil
}

// Close closes the log.
func (o *Offline) Close() error { return o.files.store.Close() }

// Summarize replays the log and returns a summary.
func (o *Offline) Summarize() (LogSummary, error) {
	state := newFSM()
	c := *o.config
	conf, err := raft.GetConfiguration(&c, state, o.files.store, o.files.store, o.files.snaps, o.trans)
	if err != nil {
		return LogSummary{}, fmt.Errorf("read the log: %w", errors.Join(state.haltError(), err))
	}
	o.servers = conf.Servers
	r := LogSummary{Self: o.files.id}
	for _, s := range conf.Servers {
		name, _, _ := splitRaftID(string(s.ID))
		r.Servers = append(r.Servers, Voter{Name: name, RaftID: string(s.ID), Voter: s.Suffrage == raft.Voter})
	}
	if list, err := o.files.snaps.List(); err != nil {
		return r, fmt.Errorf("look for snapshots: %w", err)
	} else if len(list) > 0 {
		r.Last, r.LastTerm = list[0].Index, list[0].Term
	}
	last, err := o.files.store.LastIndex()
	if err != nil {
		return r, fmt.Errorf("read the log: %w", err)
	}
	for i := r.Last + 1; i <= last; i++ {
		var l raft.Log
		if err := o.files.store.GetLog(i, &l); err != nil {
			return r, fmt.Errorf("read entry %d of the log: %w", i, err)
		}
		if l.Type == raft.LogCommand {
			state.Apply(&l)
		}
		r.Last, r.LastTerm = l.Index, l.Term
	}
	r.Members, r.Guests = state.members(), state.state.Guests()
	r.Removed = state.checkRemoved(o.files.id)
	return r, state.haltError()
}

// Recover makes this member the only voter, and removes the abandoned members from the cluster.
func (o *Offline) Recover(abandoned []string) error {
	r, err := o.Summarize()
	if err != nil {
		return err
	}
	i := slices.IndexFunc(o.servers, func(s raft.Server) bool { return string(s.ID) == r.Self })
	if i < 0 {
		return fmt.Errorf("%s is not in the Raft configuration of its own log: the cluster can't be recovered from it", r.Self)
	}
	self := o.servers[i]
	self.Suffrage = raft.Voter
	if err := raft.RecoverCluster(o.config, &recoveryFSM{newFSM(), abandoned}, o.files.store, o.files.store, recoverySnapshots{o.files.snaps}, o.trans, raft.Configuration{Servers: []raft.Server{self}}); err != nil {
		return fmt.Errorf("recover from this log: %w", err)
	}
	return o.files.raiseTerm()
}

// recoveryFSM is an fsm that removes the abandoned members before it takes a snapshot.
type recoveryFSM struct {
	*fsm
	abandoned []string
}

func (h *recoveryFSM) Snapshot() (raft.FSMSnapshot, error) {
	h.mu.Lock()
	for _, name := range h.abandoned {
		h.membership.abandon(name)
	}
	h.mu.Unlock()
	return h.fsm.Snapshot()
}

// recoverySnapshots is a snapshot store that moves each new snapshot's index and term beyond those of any existing log.
type recoverySnapshots struct{ snapshots }

func (f recoverySnapshots) Create(v raft.SnapshotVersion, index, term uint64, conf raft.Configuration, confIndex uint64, t raft.Transport) (raft.SnapshotSink, error) {
	return f.snapshots.Create(v, index+recoveryEntries, (term/recoveryTerms+1)*recoveryTerms, conf, confIndex, t)
}

// raiseTerm raises the voter's stored term to that of its newest snapshot. The term is behind only after a recovery,
// including one that crashed before this step.
func (f *files) raiseTerm() error {
	key := []byte("CurrentTerm") // the Raft library's key for the term
	list, err := f.snaps.List()
	if err != nil || len(list) == 0 {
		return err
	}
	if current, err := f.store.GetUint64(key); err == nil && current >= list[0].Term {
		return nil
	}
	if err := f.store.SetUint64(key, list[0].Term); err != nil {
		return fmt.Errorf("raise the term: %w", err)
	}
	return nil
}
