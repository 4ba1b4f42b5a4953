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

// entry is one log entry. Exactly one field beside Level is set.
type entry struct {
	// Level is what a voter has to understand to apply the entry; missing: 1. It keeps voters of level 1 from an entry whose fields they
	// know and whose meaning they don't.
	Level   int                `json:"level,omitempty"`
	Command *raftstate.Command `json:"command,omitempty"`
	Enter   *Member            `json:"enter,omitempty"`
	Leave   *leave             `json:"leave,omitempty"`
	// Issue says that a member is about to be given a new certificate.
	Issue *certificate `json:"issue,omitempty"`
	// Access changes who may use the API.
	Access *auth.Change `json:"access,omitempty"`
	// Gossip is a new key for the members' gossip.
	Gossip *gossipKey `json:"gossip,omitempty" level:"2"`
	// Post changes a document of the board.
	Post *docstore.Change `json:"post,omitempty" level:"2"`
}

type leave struct {
	Name     string `json:"name"`
	Operator string `json:"operator,omitempty"`
	// ChangeKey has a new key for gossip follow. It changes nothing by itself: it is there so that the members' level rises by the order.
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

// fsm is the state that the log makes.
type fsm struct {
	// changed is told of every assignment that was touched; exists is false when the guest is gone. It is
	// called in the log's order and must not block.
	changed func(a raftstate.Assignment, exists bool)
	// decided, which may be nil, is told of those that change who may run the guest. It must not block.
	decided func(Decision)
	// joined is told of every change of the roster. It must not block.
	joined func()
	// outdated is told that the log has what this program does not understand. It must not block.
	outdated func(error)
	// rose is told that the roster's Floor has risen, or was read from a snapshot. It must not block.
	rose func()

	mu     sync.RWMutex
	pact   *raftstate.State
	list   *catalog // of the guests in pact
	roster roster
	access auth.Table
	board  docstore.Table
	// postedAt is when this process last changed each kind of document, and restoredAt all. They are not replicated.
	postedAt   map[string]time.Time
	restoredAt time.Time
	// applied is the index of the last entry that is in the state: what the library calls applied may still be on its
	// way here. sure is false after a snapshot that did not say it, until the next entry.
	applied uint64
	sure    bool
	// fewer is closed once somebody may do less than before; nil: nobody waits for that.
	fewer chan struct{}
	// telling: a guest's assignment is in the state, and changed is only just being told of it.
	telling bool
	// stuck is why nothing is applied any more: an entry or a snapshot that only later programs understand. All after it stays out of the
	// state, so that nobody goes by half of what was decided.
	stuck error
}

func newFSM() *fsm {
	return &fsm{sure: true, pact: raftstate.NewState(), list: newCatalog(nil), roster: newRoster(), changed: func(raftstate.Assignment, bool) {}, joined: func() {}, outdated: func(error) {}, rose: func() {}}
}

// has says whether an entry, and all before it, is in the state.
func (f *fsm) has(index uint64) bool {
	f.mu.RLock()
	defer f.mu.RUnlock()
	return f.applied >= index || !f.sure
}

// tellFewer tells whoever waits that somebody may do less now. The lock is held.
func (f *fsm) tellFewer() {
	if f.fewer != nil {
		close(f.fewer)
		f.fewer = nil
	}
}

// knows says whether a guest has come to this term, and whoever follows it here was told so. Of a guest that there is not nothing more is to come.
func (f *fsm) knows(guest string, term raftstate.Term) bool {
	f.mu.RLock()
	defer f.mu.RUnlock()
	a, exists := f.pact.Guest(guest)
	return !exists || a.Term >= term && !f.telling
}

func (f *fsm) lastApplied() uint64 {
	f.mu.RLock()
	defer f.mu.RUnlock()
	return f.applied
}

// Apply carries out a committed entry. Its result is a raftstate.Verdict.
func (f *fsm) Apply(l *raft.Log) any {
	v := f.apply(l)
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.stuck == nil {
		f.applied, f.sure = l.Index, true
	}
	return v
}

func (f *fsm) apply(l *raft.Log) raftstate.Verdict {
	e, err := decodeEntry(l.Data)
	if refused := f.admit(e, err, l); refused != "" {
		return raftstate.Verdict{Reason: refused, Index: l.Index}
	}
	if e.Access != nil {
		f.mu.Lock()
		defer f.mu.Unlock()
		refused := f.access.Apply(*e.Access)
		f.tellFewer()
		return raftstate.Verdict{Applied: refused == "", Reason: refused, Index: l.Index}
	}
	if e.Post != nil {
		f.mu.Lock()
		defer f.mu.Unlock()
		refused := f.board.Apply(*e.Post, l.Index)
		if refused == "" {
			if f.postedAt == nil {
				f.postedAt = map[string]time.Time{}
			}
			f.postedAt[e.Post.Kind] = time.Now()
		}
		if e.Post.Kind == passwd.Kind || e.Post.Kind == sessionKind {
			f.tellFewer()
		}
		return raftstate.Verdict{Applied: refused == "", Reason: refused, Index: l.Index}
	}
	if e.Command == nil {
		return f.applyRoster(e, l.Index)
	}
	f.mu.Lock()
	was, _ := f.pact.Guest(e.Command.Guest)
	v := f.pact.Apply(*e.Command, l.Index)
	is, exists := f.pact.Guest(e.Command.Guest)
	if !exists {
		f.list.set(e.Command.Guest, nil)
	} else if v.Applied {
		f.list.set(is.Guest, new(is.Clone()))
	}
	f.telling = v.Applied && e.Command.Guest != ""
	tell := f.telling
	f.mu.Unlock()
	if tell {
		f.changed(v.Assignment, e.Command.Kind != raftstate.Delete)
		f.decide(Decision{Index: l.Index, At: l.AppendedAt, Command: *e.Command, Was: was, Is: is})
		f.mu.Lock()
		f.telling = false
		f.mu.Unlock()
	}
	return v
}

// admit says why an entry is not looked at: all voters refuse it alike, whatever their version. err is what is wrong with its form.
func (f *fsm) admit(e entry, err error, l *raft.Log) string {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.stuck != nil {
		return f.stuck.Error()
	}
	need := e.need()
	if err != nil {
		var later struct {
			Level int `json:"level"`
		}
		if json.Unmarshal(l.Data, &later) != nil || later.Level <= Level {
			return err.Error()
		}
		need = later.Level
	}
	if refused := f.roster.tooNew(need); refused != "" {
		return refused
	}
	if need > Level {
		f.stuck = fmt.Errorf("%w: entry %d of its log needs cluster level %d, this version supports %d; install the version that the other members have", ErrOutdated, l.Index, need, Level)
		f.outdated(f.stuck)
		return f.stuck.Error()
	}
	if need > max(f.roster.Floor, 1) {
		f.roster.Floor = need
		f.rose()
	}
	return ""
}

func (f *fsm) applyRoster(e entry, index uint64) raftstate.Verdict {
	f.mu.Lock()
	var refused string
	switch {
	case e.Enter != nil:
		refused = f.roster.enter(*e.Enter)
	case e.Issue != nil:
		refused = f.roster.issue(*e.Issue)
	case e.Gossip != nil:
		refused = f.roster.takeKey(*e.Gossip)
	default:
		refused = f.roster.leave(e.Leave.Name)
	}
	f.mu.Unlock()
	if refused == "" {
		f.joined()
	}
	return raftstate.Verdict{Applied: refused == "", Reason: refused, Index: index}
}

type image struct {
	Version int             `json:"version"`
	Pact    json.RawMessage `json:"pact"`
	Roster  roster          `json:"roster"`
	Access  auth.Table      `json:"access,omitzero"`
	Board   docstore.Table  `json:"board,omitzero"`
	Index   uint64          `json:"index,omitempty"` // of the last entry that is in it. Stored before level 2: 0
}

const imageVersion = 1

// Snapshot encodes the state; it is small, so that is done at once.
func (f *fsm) Snapshot() (raft.FSMSnapshot, error) {
	f.mu.RLock()
	defer f.mu.RUnlock()
	if f.stuck != nil {
		return nil, f.stuck
	}
	p, err := f.pact.Snapshot()
	if err != nil {
		return nil, err
	}
	b, err := json.Marshal(image{Version: imageVersion, Pact: p, Roster: f.roster, Access: f.access, Board: f.board, Index: f.applied})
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
	var i image
	d := json.NewDecoder(bytes.NewReader(b))
	d.DisallowUnknownFields()
	if err := d.Decode(&i); err != nil {
		var later image
		if json.Unmarshal(b, &later) == nil && later.Roster.Floor > Level {
			return f.tooOldFor(later.Roster.Floor)
		}
		return fmt.Errorf("decode the snapshot: %w", err)
	}
	if i.Roster.Floor > Level {
		return f.tooOldFor(i.Roster.Floor)
	}
	if i.Version != imageVersion {
		return fmt.Errorf("the snapshot has version %d, this program reads %d", i.Version, imageVersion)
	}
	p, err := raftstate.Restore(i.Pact)
	if err != nil {
		return err
	}
	if i.Roster.Members == nil {
		i.Roster.Members = map[string]Member{}
	}
	if err := i.Access.Check(); err != nil {
		return fmt.Errorf("the snapshot's users: %w", err)
	}
	if err := i.Board.Check(); err != nil {
		return fmt.Errorf("the snapshot's documents: %w", err)
	}
	f.mu.Lock()
	old := f.pact
	f.pact, f.roster, f.access, f.board = p, i.Roster, i.Access, i.Board
	f.postedAt, f.restoredAt = nil, time.Now()
	f.list = newCatalog(p.Guests())
	f.applied, f.sure, f.stuck = i.Index, i.Index > 0, nil
	f.tellFewer()
	if f.roster.Floor > 1 {
		f.rose()
	}
	f.mu.Unlock()
	for _, a := range old.Guests() {
		if _, ok := p.Guest(a.Guest); !ok {
			f.changed(a, false)
			f.decide(Decision{Index: i.Index, Was: a})
		}
	}
	for _, a := range p.Guests() {
		f.changed(a, true)
		was, _ := old.Guest(a.Guest)
		f.decide(Decision{Index: i.Index, Was: was, Is: a})
	}
	f.joined()
	return nil
}

// tooOldFor refuses a snapshot of a level that this program does not understand.
func (f *fsm) tooOldFor(level int) error {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.stuck = fmt.Errorf("%w: the snapshot of its log needs cluster level %d, this version supports %d; install the version that the other members have", ErrOutdated, level, Level)
	f.outdated(f.stuck)
	return f.stuck
}

// why is what keeps anything from being applied; nil: nothing does.
func (f *fsm) why() error {
	f.mu.RLock()
	defer f.mu.RUnlock()
	return f.stuck
}

func (f *fsm) guest(name string) (raftstate.Assignment, bool) {
	f.mu.RLock()
	defer f.mu.RUnlock()
	return f.pact.Guest(name)
}

// guests are asked for all the time, and change seldom. Callers only read them, and share the list.
func (f *fsm) guests() []*raftstate.Assignment {
	f.mu.RLock()
	defer f.mu.RUnlock()
	return f.list.all.lend()
}

// guestsOf are those of them that list a host.
func (f *fsm) guestsOf(host string) []*raftstate.Assignment {
	f.mu.RLock()
	defer f.mu.RUnlock()
	return f.list.byHost[host].lend()
}

func (f *fsm) members() []Member {
	f.mu.RLock()
	defer f.mu.RUnlock()
	all := f.roster.list()
	for i, m := range all {
		all[i] = m.told()
	}
	return all
}

func (f *fsm) member(name string) (Member, bool) {
	f.mu.RLock()
	defer f.mu.RUnlock()
	m, ok := f.roster.Members[name]
	return m.told(), ok
}

// registered says whether the roster has a member just as it is.
func (f *fsm) registered(m Member) bool {
	f.mu.RLock()
	defer f.mu.RUnlock()
	return f.roster.Members[m.Name] == m
}

// removed are the Raft ids that must not be in Raft's configuration. A member may have come back with a log that was given up before: of a
// machine that was copied, the original or the copy.
func (f *fsm) removed() []string {
	f.mu.RLock()
	defer f.mu.RUnlock()
	return slices.DeleteFunc(slices.Clone(f.roster.Removed), func(id string) bool {
		name, _, _ := splitRaftID(id)
		return f.roster.Members[name].RaftID == id
	})
}

func (f *fsm) revokedSerials() []string {
	f.mu.RLock()
	defer f.mu.RUnlock()
	serials := slices.Clone(f.roster.Revoked)
	for _, c := range f.roster.GivenUp {
		serials = append(serials, c.Serial)
	}
	return serials
}
