package consensus

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"time"

	"github.com/pollux-ha/pollux/cluster/raftstate/docstore"
)

// Post replaces the document old with body, or removes it if body is nil. old must come from Document, even if the
// document does not exist yet; it supplies the kind and the name. by is the user who requested the change, or empty if
// the member acts on its own. The errors are those of Propose and WaitVerdictApplied.
func (n *Node) Post(ctx context.Context, old docstore.Document, body any, by string) error {
	c := docstore.Change{Kind: old.Kind, Name: old.Name, Replaces: old.Version, Seen: old.Seen, By: by, AtUnix: time.Now().Unix()}
	if body != nil {
		b, err := json.Marshal(body)
		if err != nil {
			return fmt.Errorf("encode %s %q: %w", old.Kind, old.Name, err)
		}
		c.Body = b
	}
	e := entry{Post: &c}
	if l, ok := body.(interface{ Level() int }); ok { // older members would misread the document
		e.Level = l.Level()
	}
	v, err := n.submit(ctx, e)
	if err != nil {
		return err
	}
	return n.WaitVerdictApplied(ctx, v)
}

// Document returns a document from this member's local state. If it does not exist, the result has Version 0 and can be
// passed to Post to create it.
func (n *Node) Document(kind, name string) docstore.Document {
	n.fsm.mu.RLock()
	defer n.fsm.mu.RUnlock()
	d, ok := n.fsm.documents.Get(kind, name)
	if !ok {
		d = docstore.Document{Kind: kind, Name: name}
	}
	d.Seen = n.fsm.applied
	return d
}

// Documents returns all documents of a kind, sorted by name.
func (n *Node) Documents(kind string) []docstore.Document {
	n.fsm.mu.RLock()
	defer n.fsm.mu.RUnlock()
	all := n.fsm.documents.List(kind)
	for i := range all {
		all[i].Seen = n.fsm.applied
	}
	return all
}

// UnchangedFor returns for how long this process has seen no change to the documents of a kind, by its monotonic clock.
// It is meaningful only if there is such a document.
func (n *Node) UnchangedFor(kind string) time.Duration {
	n.fsm.mu.RLock()
	defer n.fsm.mu.RUnlock()
	return time.Since(cmp.Or(n.fsm.documentChangedAt[kind], n.fsm.restoredAt))
}
