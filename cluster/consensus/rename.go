package consensus

import (
	"slices"

	"github.com/pollux-ha/pollux/cluster/raftstate"
)

// applyRename changes a guest's assignment, those of the guests that start after it, and all documents that name it, or
// none of them.
func (f *fsm) applyRename(c raftstate.Command, index uint64) raftstate.Verdict {
	r := c.Renaming
	f.mu.Lock()
	documents, err := f.documents.Renamed(r.References, c.Guest, r.To, index)
	if err != nil {
		f.mu.Unlock()
		return raftstate.Verdict{Reason: err.Error(), Index: index}
	}
	before, _ := f.state.Guest(c.Guest)
	v := f.state.Apply(c, index)
	if !v.Applied || v.Index != index { // a duplicate has the index of its original
		f.mu.Unlock()
		return v
	}
	changed := []raftstate.Assignment{v.Assignment}
	for _, a := range f.cache.all.guests {
		if a.Guest != c.Guest && (slices.Contains(a.Spec.StartAfter, c.Guest) || slices.Contains(a.Spec.StartAfter, r.To)) {
			now, _ := f.state.Guest(a.Guest)
			changed = append(changed, now)
		}
	}
	f.documents = documents
	f.cache.set(c.Guest, nil)
	for _, a := range changed {
		f.cache.set(a.Guest, new(a.Clone()))
	}
	f.mu.Unlock()
	f.onChange(before, false)
	for _, a := range changed {
		f.onChange(a, true)
	}
	return v
}

// Renamed returns the guests that have had another name: the existing ones, and then the deleted ones, of which only
// the identity and the names are known. The assignments are read-only.
func (n *Node) Renamed() []*raftstate.Assignment {
	n.fsm.mu.RLock()
	defer n.fsm.mu.RUnlock()
	return append(slices.Clip(n.fsm.cache.renamed.sharedCopy()), n.fsm.state.DeletedRenamed()...)
}

// RenamedGuest returns the existing guest with that Assignment.Created, if it has had another name. The result is read-only.
func (n *Node) RenamedGuest(created uint64) (*raftstate.Assignment, bool) {
	n.fsm.mu.RLock()
	defer n.fsm.mu.RUnlock()
	return findCreated(n.fsm.cache.renamed.sharedCopy(), created)
}

func findCreated(all []*raftstate.Assignment, created uint64) (*raftstate.Assignment, bool) {
	if i := slices.IndexFunc(all, func(a *raftstate.Assignment) bool { return a.Created == created }); i >= 0 {
		return all[i], true
	}
	return nil, false
}

// Aliases returns the former names of all guests.
func (n *Node) Aliases() raftstate.Aliases { return raftstate.AliasesOf(n.Renamed()) }
