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

// An operator may order a member to go on without a majority that will not come back. Its log becomes the cluster's:
// whatever only the others had is lost, whatever it had is decided. The order ends in a snapshot in which it votes alone,
// and which does not know those any more who were given up. Who was not follows it, and gets a vote as always.
//
// The others may come back, even as a majority of what they know. So the snapshot lies further on than any log of theirs,
// in index and in term: what they have never fits behind it and never counts as newer. A member that hears that it was
// given up ends (ErrOutcast).
const (
	// recoveryEntries and recoveryTerms are how far on: more than a log without a majority can grow, and more elections
	// than there will be.
	recoveryEntries = 1 << 20
	recoveryTerms   = 1 << 32
)

// Remains is what a member that does not run has in its log.
type Remains struct {
	Self     string // its Raft id
	Servers  []Voter
	Members  []Member
	Guests   []raftstate.Assignment
	Last     uint64 // the newest entry
	LastTerm uint64
	// Outcast says that the log itself takes this member out of the cluster. It wraps ErrOutcast.
	Outcast error `json:"-"`
}

// Offline opens the log of a member whose daemon does not run.
type Offline struct {
	files  files
	config *raft.Config
	trans  raft.Transport
	knows  []raft.Server // by its own log, once that has been read
}

// OpenOffline opens it. It makes nothing where there is none.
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

// Look reads what there is.
func (o *Offline) Look() (Remains, error) {
	state := newFSM()
	c := *o.config
	conf, err := raft.GetConfiguration(&c, state, o.files.store, o.files.store, o.files.snaps, o.trans)
	if err != nil {
		return Remains{}, fmt.Errorf("read the log: %w", errors.Join(state.why(), err))
	}
	o.knows = conf.Servers
	r := Remains{Self: o.files.id}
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
	r.Members, r.Guests = state.members(), state.pact.Guests()
	r.Outcast = state.takesOut(o.files.id)
	return r, state.why()
}

// Recover makes this member the only voter of a cluster that goes on without those who are given up, by name.
func (o *Offline) Recover(givenUp []string) error {
	r, err := o.Look()
	if err != nil {
		return err
	}
	i := slices.IndexFunc(o.knows, func(s raft.Server) bool { return string(s.ID) == r.Self })
	if i < 0 {
		return fmt.Errorf("%s is not in the Raft configuration of its own log: the cluster can't be recovered from it", r.Self)
	}
	alone := o.knows[i]
	alone.Suffrage = raft.Voter
	if err := raft.RecoverCluster(o.config, &heir{newFSM(), givenUp}, o.files.store, o.files.store, further{o.files.snaps}, o.trans, raft.Configuration{Servers: []raft.Server{alone}}); err != nil {
		return fmt.Errorf("recover from this log: %w", err)
	}
	return o.files.raiseTerm()
}

// heir is the state in which those who were given up are no members.
type heir struct {
	*fsm
	givenUp []string
}

func (h *heir) Snapshot() (raft.FSMSnapshot, error) {
	h.mu.Lock()
	for _, name := range h.givenUp {
		h.roster.giveUp(name)
	}
	h.mu.Unlock()
	return h.fsm.Snapshot()
}

// further are snapshots that lie further on than any log.
type further struct{ snapshots }

func (f further) Create(v raft.SnapshotVersion, index, term uint64, conf raft.Configuration, confIndex uint64, t raft.Transport) (raft.SnapshotSink, error) {
	return f.snapshots.Create(v, index+recoveryEntries, (term/recoveryTerms+1)*recoveryTerms, conf, confIndex, t)
}

// raiseTerm brings a voter's term up to its newest snapshot's. Only after a recovery it is behind, also after one that
// a crash has ended there.
func (f *files) raiseTerm() error {
	key := []byte("CurrentTerm") // the library's name for it
	list, err := f.snaps.List()
	if err != nil || len(list) == 0 {
		return err
	}
	if now, err := f.store.GetUint64(key); err == nil && now >= list[0].Term {
		return nil
	}
	if err := f.store.SetUint64(key, list[0].Term); err != nil {
		return fmt.Errorf("raise the term: %w", err)
	}
	return nil
}
