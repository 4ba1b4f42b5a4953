package consensus

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"time"

	"github.com/pollux-ha/pollux/cluster/raftstate/docstore"
)

// Post changes a document of the board: body replaces what old holds, and old's kind and name say which it is. A nil body removes it. old
// is as Document has returned it, also where there is no such document yet. The errors are those of Propose and
// Settle. by is who has
// ordered the change; empty: nobody, it is the member's own.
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
	return n.Settle(ctx, v)
}

// Document returns a document of the board as this member's own log has it. Where there is none its Version is 0, and it can be posted.
func (n *Node) Document(kind, name string) docstore.Document {
	n.fsm.mu.RLock()
	defer n.fsm.mu.RUnlock()
	d, ok := n.fsm.board.Get(kind, name)
	if !ok {
		d = docstore.Document{Kind: kind, Name: name}
	}
	d.Seen = n.fsm.applied
	return d
}

// Documents returns all documents of a kind, by name.
func (n *Node) Documents(kind string) []docstore.Document {
	n.fsm.mu.RLock()
	defer n.fsm.mu.RUnlock()
	all := n.fsm.board.List(kind)
	for i := range all {
		all[i].Seen = n.fsm.applied
	}
	return all
}

// Unchanged returns for how long this process has seen no change to the documents of a kind, by its monotonic clock.
// It is meaningful only if there is such a document.
func (n *Node) Unchanged(kind string) time.Duration {
	n.fsm.mu.RLock()
	defer n.fsm.mu.RUnlock()
	return time.Since(cmp.Or(n.fsm.postedAt[kind], n.fsm.restoredAt))
}
