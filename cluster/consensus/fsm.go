package consensus

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"slices"
	"sync"
	"time"

	"github.com/hashicorp/raft"

	"github.com/pollux-ha/pollux/cluster/auth"
	"github.com/pollux-ha/pollux/cluster/auth/passwd"
	"github.com/pollux-ha/pollux/cluster/raftstate"
	"github.com/pollux-ha/pollux/cluster/raftstate/docstore"
)

// entry is one log entry. Exactly one field other than Level is set.
type entry struct {
	// Level is the level that a voter must support to apply the entry; 0 means 1. Its presence makes level 1 voters
	// reject an entry whose other fields they know but would misinterpret.
	Level   int                `json:"level,omitempty"`
	Command *raftstate.Command `json:"command,omitempty"`
	Enter   *Member            `json:"enter,omitempty"`
	Leave   *leaveRequest      `json:"leave,omitempty"`
	// Issue records a certificate that is about to be issued to a member.
	Issue *certificate `json:"issue,omitempty"`
	// Access changes who may use the API.
	Access *auth.Change `json:"access,omitempty"`
	// Gossip is a new gossip encryption key.
	Gossip *gossipKey `json:"gossip,omitempty" level:"2"`
	// Post changes a document in the document store.
	Post *docstore.Change `json:"post,omitempty" level:"2"`
}

type leaveRequest struct {
	Name     string `json:"name"`
	Operator string `json:"operator,omitempty"`
	// ChangeKey requests a gossip key rotation after the removal. It has no direct effect: as a level 2 field, it makes
	// the operator's request raise the minimum level for members (membership.Floor).
	ChangeKey bool `json:"change_key,omitempty" level:"2"`
}

const maxEntryBytes = raftstate.MaxCommandBytes + 4096

var errEntry = errors.New("log entry")

func decodeEntry(b []byte) (entry, error) {
	if len(b) > maxEntryBytes {
		return entry{}, fmt.Errorf("%w: %d bytes, at most %d are possible", errEntry, len(b), maxEntryBytes)
	}
	var e entry
	d := json.NewDecoder(bytes.NewReader(b))
	d.DisallowUnknownFields()
	if err := d.Decode(&e); err != nil {
		return entry{}, fmt.Errorf("%w: %w", errEntry, err)
	}
	if _, err := d.Token(); !errors.Is(err, io.EOF) {
		return entry{}, fmt.Errorf("%w: something follows its end", errEntry)
	}
	n := 0
	for _, set := range []bool{e.Command != nil, e.Enter != nil, e.Leave != nil, e.Issue != nil, e.Access != nil, e.Gossip != nil, e.Post != nil} {
		if set {
			n++
		}
	}
	if n != 1 {
		return entry{}, fmt.Errorf("%w: it says %d things", errEntry, n)
	}
	return e, nil
}

// fsm is the state machine to which Raft applies the log.
type fsm struct {
	// onChange is called with every assignment that an entry has touched. exists is false if the guest was deleted. It
	// is called in log order and must not block.
	onChange func(a raftstate.Assignment, exists bool)
	// onDecision, if not nil, is called for each change of who may run a guest. It must not block.
	onDecision func(Decision)
	// onMembershipChange is called after every membership change. It must not block.
	onMembershipChange func()
	// onOutdated is called if the log requires a higher level than this binary supports. It must not block.
	onOutdated func(error)
	// onFloorRaised is called when membership.Floor has increased, or was restored from a snapshot. It must not block.
	onFloorRaised func()

	mu         sync.RWMutex
	state      *raftstate.State
	cache      *assignmentCache // cached copies of the assignments in Raft state
	membership membership
	access     auth.Table
	documents  docstore.Table
	// documentChangedAt is when this process last applied a change to each kind of document, and restoredAt when it last
	// replaced them all from a snapshot. Neither is replicated.
	documentChangedAt map[string]time.Time
	restoredAt        time.Time
	// applied is the index of the last entry in the state. The library's applied index can be ahead of it, because it
	// includes queued entries. appliedKnown is false after restoring a snapshot that has no index, until the next
	// entry.
	applied      uint64
	appliedKnown bool
	// permissionsReduced is closed when a user or session may have lost permissions. It is nil if there are no waiters.
	permissionsReduced chan struct{}
	// notifying is true while an assignment is already in the state but its callbacks have not returned.
	notifying bool
	// haltErr is set once an entry or snapshot requires a newer version. No later entry is applied, so that callers never
	// act on a state with gaps.
	haltErr error
}

func newFSM() *fsm {
	return &fsm{appliedKnown: true, state: raftstate.NewState(), cache: newAssignmentCache(nil), membership: newMembership(), onChange: func(raftstate.Assignment, bool) {}, onMembershipChange: func() {}, onOutdated: func(error) {}, onFloorRaised: func() {}}
}

// hasApplied reports whether the entry at index, and all before it, have been applied.
func (f *fsm) hasApplied(index uint64) bool {
	f.mu.RLock()
	defer f.mu.RUnlock()
	return f.applied >= index || !f.appliedKnown
}

// notifyPermissionsReduced wakes the goroutines that wait on f.permissionsReduced. The caller must hold f.mu.
func (f *fsm) notifyPermissionsReduced() {
	if f.permissionsReduced != nil {
		close(f.permissionsReduced)
		f.permissionsReduced = nil
	}
}

// reachedTerm reports whether the guest has reached term and the local callbacks have been notified. It returns true for an
// unknown guest, because there is nothing to wait for.
func (f *fsm) reachedTerm(guest string, term raftstate.Term) bool {
	f.mu.RLock()
	defer f.mu.RUnlock()
	a, exists := f.state.Guest(guest)
	return !exists || a.Term >= term && !f.notifying
}

func (f *fsm) lastApplied() uint64 {
	f.mu.RLock()
	defer f.mu.RUnlock()
	return f.applied
}

// Apply applies a committed entry and returns a raftstate.Verdict.
func (f *fsm) Apply(l *raft.Log) any {
	v := f.apply(l)
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.haltErr == nil {
		f.applied, f.appliedKnown = l.Index, true
	}
	return v
}

func (f *fsm) apply(l *raft.Log) raftstate.Verdict {
	e, err := decodeEntry(l.Data)
	if refused := f.checkEntry(e, err, l); refused != "" {
		return raftstate.Verdict{Reason: refused, Index: l.Index}
	}
	if e.Access != nil {
		f.mu.Lock()
		defer f.mu.Unlock()
		refused := f.access.Apply(*e.Access)
		f.notifyPermissionsReduced()
		return raftstate.Verdict{Applied: refused == "", Reason: refused, Index: l.Index}
	}
	if e.Post != nil {
		f.mu.Lock()
		defer f.mu.Unlock()
		refused := f.documents.Apply(*e.Post, l.Index)
		if refused == "" {
			if f.documentChangedAt == nil {
				f.documentChangedAt = map[string]time.Time{}
			}
			f.documentChangedAt[e.Post.Kind] = time.Now()
		}
		if e.Post.Kind == passwd.Kind || e.Post.Kind == passwd.PolicyKind || e.Post.Kind == sessionKind {
			f.notifyPermissionsReduced()
		}
		return raftstate.Verdict{Applied: refused == "", Reason: refused, Index: l.Index}
	}
	if e.Command == nil {
		return f.applyMembership(e, l.Index)
	}
	if e.Command.Kind == raftstate.Rename && e.Command.Renaming != nil {
		return f.applyRename(*e.Command, l.Index)
	}
	f.mu.Lock()
	before, _ := f.state.Guest(e.Command.Guest)
	v := f.state.Apply(*e.Command, l.Index)
	after, exists := f.state.Guest(e.Command.Guest)
	if !exists {
		f.cache.set(e.Command.Guest, nil)
	} else if v.Applied {
		f.cache.set(after.Guest, new(after.Clone()))
	}
	f.notifying = v.Applied && e.Command.Guest != ""
	notify := f.notifying
	f.mu.Unlock()
	if notify {
		f.onChange(v.Assignment, e.Command.Kind != raftstate.Delete)
		f.notifyDecision(Decision{Index: l.Index, At: l.AppendedAt, Command: *e.Command, Before: before, After: after})
		f.mu.Lock()
		f.notifying = false
		f.mu.Unlock()
	}
	return v
}

// checkEntry returns why an entry is rejected without being applied, or "". All voters reject the same entries, whatever
// their version. err is the entry's decoding error, if any.
func (f *fsm) checkEntry(e entry, err error, l *raft.Log) string {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.haltErr != nil {
		return f.haltErr.Error()
	}
	need := e.requiredLevel()
	if err != nil {
		var newer struct {
			Level int `json:"level"`
		}
		if json.Unmarshal(l.Data, &newer) != nil || newer.Level <= Level {
			return err.Error()
		}
		need = newer.Level
	}
	if refused := f.membership.tooNew(need); refused != "" {
		return refused
	}
	if need > Level {
		f.haltErr = fmt.Errorf("%w: entry %d of its log needs cluster level %d, this version supports %d; install the version that the other members have", ErrOutdated, l.Index, need, Level)
		f.onOutdated(f.haltErr)
		return f.haltErr.Error()
	}
	if need > max(f.membership.Floor, 1) {
		f.membership.Floor = need
		f.onFloorRaised()
	}
	return ""
}

func (f *fsm) applyMembership(e entry, index uint64) raftstate.Verdict {
	f.mu.Lock()
	var refused string
	switch {
	case e.Enter != nil:
		refused = f.membership.register(*e.Enter)
	case e.Issue != nil:
		refused = f.membership.issue(*e.Issue)
	case e.Gossip != nil:
		refused = f.membership.setGossipKey(*e.Gossip)
	default:
		refused = f.membership.remove(e.Leave.Name)
	}
	f.mu.Unlock()
	if refused == "" {
		f.onMembershipChange()
	}
	return raftstate.Verdict{Applied: refused == "", Reason: refused, Index: index}
}

type snapshotData struct {
	Version    int             `json:"version"`
	State      json.RawMessage `json:"pact"`
	Membership membership      `json:"roster"`
	Access     auth.Table      `json:"access,omitzero"`
	Documents  docstore.Table  `json:"board,omitzero"`
	Index      uint64          `json:"index,omitempty"` // last applied entry. Stored before level 2: 0
}

const snapshotVersion = 1

// Snapshot encodes the state immediately, which is cheap because the state is small.
func (f *fsm) Snapshot() (raft.FSMSnapshot, error) {
	f.mu.RLock()
	defer f.mu.RUnlock()
	if f.haltErr != nil {
		return nil, f.haltErr
	}
	p, err := f.state.Snapshot()
	if err != nil {
		return nil, err
	}
	b, err := json.Marshal(snapshotData{Version: snapshotVersion, State: p, Membership: f.membership, Access: f.access, Documents: f.documents, Index: f.applied})
	if err != nil {
		return nil, fmt.Errorf("encode the snapshot: %w", err)
	}
	return snapshotBytes(b), nil
}

type snapshotBytes []byte

func (s snapshotBytes) Persist(sink raft.SnapshotSink) error {
	if _, err := sink.Write(s); err != nil {
		return errors.Join(fmt.Errorf("write the snapshot: %w", err), sink.Cancel())
	}
	return sink.Close()
}

func (s snapshotBytes) Release() {}

const maxSnapshotBytes = 1 << 30

// Restore replaces the state with a snapshot's.
func (f *fsm) Restore(r io.ReadCloser) error {
	defer r.Close()
	b, err := io.ReadAll(io.LimitReader(r, maxSnapshotBytes))
	if err != nil {
		return fmt.Errorf("read the snapshot: %w", err)
	}
	var i snapshotData
	d := json.NewDecoder(bytes.NewReader(b))
	d.DisallowUnknownFields()
	if err := d.Decode(&i); err != nil {
		var newer snapshotData
		if json.Unmarshal(b, &newer) == nil && newer.Membership.Floor > Level {
			return f.rejectSnapshot(newer.Membership.Floor)
		}
		return fmt.Errorf("decode the snapshot: %w", err)
	}
	if i.Membership.Floor > Level {
		return f.rejectSnapshot(i.Membership.Floor)
	}
	if i.Version != snapshotVersion {
		return fmt.Errorf("the snapshot has version %d, this binary reads %d", i.Version, snapshotVersion)
	}
	p, err := raftstate.Restore(i.State)
	if err != nil {
		return err
	}
	if i.Membership.Members == nil {
		i.Membership.Members = map[string]Member{}
	}
	if err := i.Access.Check(); err != nil {
		return fmt.Errorf("the snapshot's users: %w", err)
	}
	if err := i.Documents.Check(); err != nil {
		return fmt.Errorf("the snapshot's documents: %w", err)
	}
	f.mu.Lock()
	old := f.state
	f.state, f.membership, f.access, f.documents = p, i.Membership, i.Access, i.Documents
	f.documentChangedAt, f.restoredAt = nil, time.Now()
	f.cache = newAssignmentCache(p.Guests())
	f.applied, f.appliedKnown, f.haltErr = i.Index, i.Index > 0, nil
	f.notifyPermissionsReduced()
	if f.membership.Floor > 1 {
		f.onFloorRaised()
	}
	renamed := f.cache.renamed.sharedCopy()
	f.mu.Unlock()
	for _, a := range old.Guests() {
		if _, ok := p.Guest(a.Guest); !ok {
			f.onChange(a, false)
			if _, exists := findCreated(renamed, a.Created); !exists {
				f.notifyDecision(Decision{Index: i.Index, Before: a})
			}
		}
	}
	for _, a := range p.Guests() {
		f.onChange(a, true)
		before, _ := old.Guest(a.Guest)
		f.notifyDecision(Decision{Index: i.Index, Before: before, After: a})
	}
	f.onMembershipChange()
	return nil
}

// rejectSnapshot rejects a snapshot whose level this binary does not support.
func (f *fsm) rejectSnapshot(level int) error {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.haltErr = fmt.Errorf("%w: the snapshot of its log needs cluster level %d, this version supports %d; install the version that the other members have", ErrOutdated, level, Level)
	f.onOutdated(f.haltErr)
	return f.haltErr
}

// haltError returns the error that has stopped the state machine, or nil.
func (f *fsm) haltError() error {
	f.mu.RLock()
	defer f.mu.RUnlock()
	return f.haltErr
}

func (f *fsm) guest(name string) (raftstate.Assignment, bool) {
	f.mu.RLock()
	defer f.mu.RUnlock()
	return f.state.Guest(name)
}

// guests returns all assignments. They are read often and change rarely, so callers share the list and must not modify
// it.
func (f *fsm) guests() []*raftstate.Assignment {
	f.mu.RLock()
	defer f.mu.RUnlock()
	return f.cache.all.sharedCopy()
}

// guestsOf is like guests, but returns only those whose spec lists host.
func (f *fsm) guestsOf(host string) []*raftstate.Assignment {
	f.mu.RLock()
	defer f.mu.RUnlock()
	return f.cache.byHost[host].sharedCopy()
}

func (f *fsm) members() []Member {
	f.mu.RLock()
	defer f.mu.RUnlock()
	all := f.membership.list()
	for i, m := range all {
		all[i] = m.withSplitVersion()
	}
	return all
}

func (f *fsm) member(name string) (Member, bool) {
	f.mu.RLock()
	defer f.mu.RUnlock()
	m, ok := f.membership.Members[name]
	return m.withSplitVersion(), ok
}

// isRegistered reports whether the membership table contains exactly m.
func (f *fsm) isRegistered(m Member) bool {
	f.mu.RLock()
	defer f.mu.RUnlock()
	return f.membership.Members[m.Name] == m
}

// removedIDs returns the Raft IDs that must not be in the Raft configuration. It omits IDs that are registered again:
// after a member was cloned, the original or the clone may return with a log that had been replaced.
func (f *fsm) removedIDs() []string {
	f.mu.RLock()
	defer f.mu.RUnlock()
	return slices.DeleteFunc(slices.Clone(f.membership.Removed), func(id string) bool {
		name, _, _ := splitRaftID(id)
		return f.membership.Members[name].RaftID == id
	})
}

func (f *fsm) revokedSerials() []string {
	f.mu.RLock()
	defer f.mu.RUnlock()
	serials := slices.Clone(f.membership.Revoked)
	for _, c := range f.membership.GivenUp {
		serials = append(serials, c.Serial)
	}
	return serials
}
