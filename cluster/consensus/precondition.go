package consensus

import (
	"context"
	"sync/atomic"

	"github.com/pollux-ha/pollux/cluster/raftstate"
	"github.com/pollux-ha/pollux/internal/errdefs"
)

// A precondition makes a read and a later write atomic. It is carried in the context, and applies to the first entry
// that changes its document or setting. If that has changed since the read, the entry is rejected with
// errdefs.ErrOutdated.
type precondition struct {
	version  uint64 // of a document
	revision string // of a guest's setting
	used     atomic.Bool
}

// The context keys of preconditions.
type (
	documentKey struct{ kind, name string }
	settingKey  struct {
		kind  raftstate.Kind
		guest string
	}
)

// IfDocumentUnchanged returns a context in which a change to the document succeeds only if it still has its current
// version. Call it before reading the document.
func (n *Node) IfDocumentUnchanged(ctx context.Context, kind, name string) context.Context {
	return context.WithValue(ctx, documentKey{kind, name}, &precondition{version: n.Document(kind, name).Version})
}

// IfSettingUnchanged returns a context in which a command of the given kind is applied only if its setting still has
// the same value as in a.
func IfSettingUnchanged(ctx context.Context, a raftstate.Assignment, kind raftstate.Kind) context.Context {
	return context.WithValue(ctx, settingKey{kind, a.Guest}, &precondition{revision: a.Revision(kind)})
}

// submit proposes an entry, subject to the matching precondition in ctx, if any.
func (n *Node) submit(ctx context.Context, e entry) (raftstate.Verdict, error) {
	var p *precondition
	switch {
	case e.Post != nil:
		p, _ = ctx.Value(documentKey{e.Post.Kind, e.Post.Name}).(*precondition)
	case e.Command != nil:
		p, _ = ctx.Value(settingKey{e.Command.Kind, e.Command.Guest}).(*precondition)
	}
	if p == nil || p.used.Load() {
		return n.deliver(ctx, e)
	}
	if !n.preconditionHolds(p, e) {
		return raftstate.Verdict{}, errdefs.ErrOutdated
	}
	if e.Post != nil {
		e.Post.Replaces = p.version
	} else if e.Command.Revision = p.revision; n.tooNew(e) != "" { // until level 6 only this member checks it
		e.Command.Revision = ""
	}
	v, err := n.deliver(ctx, e)
	if err == nil && !v.Applied && n.WaitApplied(ctx, v.Index) == nil && !n.preconditionHolds(p, e) {
		return v, errdefs.ErrOutdated
	}
	p.used.Store(v.Applied)
	return v, err
}

func (n *Node) preconditionHolds(p *precondition, e entry) bool {
	if e.Post != nil {
		return n.Document(e.Post.Kind, e.Post.Name).Version == p.version
	}
	a, _ := n.Guest(e.Command.Guest)
	return a.Revision(e.Command.Kind) == p.revision
}
