package consensus_test

import (
	"context"
	"sync"
	"testing"
	"time"

	"github.com/pollux-ha/pollux/cluster/auth/sessions"
	"github.com/pollux-ha/pollux/cluster/consensus/consensustest"
)

// A member reads what was posted, and of two who change the same the second is refused.
func TestDocuments(t *testing.T) {
	n, ctx := consensustest.SingleNode(t, "a"), t.Context()
	none := n.Document("note", "n")
	if none.Version != 0 || len(n.Documents("note")) != 0 {
		t.Fatalf("there is %+v", none)
	}
	if err := n.Post(ctx, none, map[string]int{"n": 1}, "ann"); err != nil {
		t.Fatal(err)
	}
	if err := n.Post(ctx, none, map[string]int{"n": 2}, "bob"); err == nil {
		t.Error("who had seen no document replaced one")
	}
	first := n.Document("note", "n")
	if string(first.Body) != `{"n":1}` || first.By != "ann" || first.AtUnix == 0 || len(n.Documents("note")) != 1 {
		t.Errorf("it is %+v", first)
	}
	if err := n.Post(ctx, first, nil, "ann"); err != nil || len(n.Documents("note")) != 0 {
		t.Errorf("removed: %v, and %v are left", err, n.Documents("note"))
	}
	if err := n.Post(ctx, n.Document("note", "n"), 3, ""); err != nil {
		t.Errorf("posted anew: %v", err)
	}
}

// meanwhile has something happen when its context is first waited for: after a member has read a document, and before it posts the next one.
type meanwhile struct {
	context.Context
	happens func()
}

func (m meanwhile) Done() <-chan struct{} {
	m.happens()
	return m.Context.Done()
}

// A session can be listed and ended while an expired one is being forgotten.
func TestSessionsComeWhileOthersAreForgotten(t *testing.T) {
	n := consensustest.SingleNode(t, "a")
	grant := func(id string) sessions.Grant {
		now := time.Now()
		return sessions.Grant{ID: id, User: "ada", Way: sessions.ByDirectory, Begun: now.Unix(), Ends: now.Add(time.Hour).Unix()}
	}
	for what, change := range map[string]func(context.Context) error{
		"begin": func(ctx context.Context) error { return n.ReplicateSession(ctx, grant("begins")) },
		"end":   func(ctx context.Context) error { return n.EndSession(ctx, grant("ends"), "ada") },
	} {
		if err := n.ReplicateSession(t.Context(), grant("over")); err != nil {
			t.Fatal(err)
		}
		forgotten := false
		forget := sync.OnceFunc(func() {
			if err := n.Post(t.Context(), n.Document("session", "over"), nil, ""); err != nil {
				t.Error(err)
			}
			forgotten = true
		})
		if err := change(meanwhile{t.Context(), forget}); err != nil || !forgotten {
			t.Errorf("%s: %v; another one was forgotten: %v", what, err, forgotten)
		}
	}
	if all := n.Sessions(); len(all) != 1 || all[0].ID != "begins" {
		t.Errorf("%+v go on", all)
	}
}
