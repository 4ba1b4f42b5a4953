package console

import (
	"context"
	"net/http"
	"net/url"
)

// LabelsRequest changes a guest's tags or note: POST /api/v1/guests/{name}/labels. Omitted fields are unchanged, and a
// request that changes nothing succeeds. The response is the resulting guest, also for a dry run.
type LabelsRequest struct {
	Tags       *[]string `json:"tags,omitempty"` // replaces all tags
	AddTags    []string  `json:"add_tags,omitempty"`
	RemoveTags []string  `json:"remove_tags,omitempty"`
	Note       *string   `json:"note,omitempty"` // empty removes the note
	Operator   string    `json:"operator,omitempty"`
	DryRun     bool      `json:"dry_run,omitempty"`
	// Revision, if set, is the one that the change is based on. If it is no longer current, the error has CodeOutdated.
	Revision string `json:"revision,omitempty"`
}

// SetLabels changes a guest's tags or its note.
func (c *Client) SetLabels(ctx context.Context, name string, r LabelsRequest) (*Guest, error) {
	return call[Guest](ctx, c, http.MethodPost, "/guests/"+url.PathEscape(name)+"/labels", r)
}
