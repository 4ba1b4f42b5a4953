package guests

import (
	"context"
	"encoding/json"

	"github.com/pollux-ha/pollux/cluster/guests/labels"
	"github.com/pollux-ha/pollux/cluster/operations"
	"github.com/pollux-ha/pollux/cluster/raftstate"
	"github.com/pollux-ha/pollux/cluster/raftstate/docstore"
)

// Labels returns a guest's tags and note.
func (r *Registry) Labels(a *raftstate.Assignment) labels.Labels {
	return labels.Of(r.p.Node.Document(labels.Kind, a.Guest), a.Created)
}

// CheckLabels returns an error if the document store has no space for a guest's labels.
func (r *Registry) CheckLabels(a *raftstate.Assignment, next labels.Labels) error {
	body, err := json.Marshal(labels.Body{Created: a.Created, Labels: next})
	if err == nil {
		err = labels.CheckSpace(r.p.Node.Documents(labels.Kind), a.Guest, len(body))
	}
	if err != nil {
		return refuse(err)
	}
	return nil
}

// SetLabels replaces a guest's labels. It fails if the document old has changed since it was read.
func (r *Registry) SetLabels(ctx context.Context, a *raftstate.Assignment, old docstore.Document, next labels.Labels, operator string) error {
	was := labels.Of(old, a.Created)
	if was.Equal(next) {
		return nil
	}
	if err := r.p.Log.Record(ctx, operator, a.Guest, "set-labels", map[string]any{"tags": next.Tags, "note": next.Note, "before": was}); err != nil {
		return err
	}
	var body any
	if !next.Equal(labels.Labels{}) {
		body = labels.Body{Created: a.Created, Labels: next}
	}
	return r.p.Node.Post(ctx, old, body, operations.Name(operator))
}

// DeleteLabels removes the labels of a deleted guest.
func (r *Registry) DeleteLabels(ctx context.Context, guest string) error {
	if old := r.p.Node.Document(labels.Kind, guest); old.Version != 0 {
		return r.p.Node.Post(ctx, old, nil, "")
	}
	return nil
}
