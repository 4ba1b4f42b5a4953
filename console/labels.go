package console

import (
	"context"
	"net/http"
	"net/url"
)

// LabelsRequest changes a guest's tags or its note: POST /api/v1/guests/{name}/labels. What it does not name stays, and a request that changes
// nothing is no error. The answer is the guest as it is then, or would be.
type LabelsRequest struct {
	Tags       *[]string `json:"tags,omitempty"` // replace all that it has
	AddTags    []string  `json:"add_tags,omitempty"`
	RemoveTags []string  `json:"remove_tags,omitempty"`
	Note       *string   `json:"note,omitempty"` // empty: it has none any more
	Operator   string    `json:"operator,omitempty"`
	DryRun     bool      `json:"dry_run,omitempty"`
	// Revision, if set, is the one that the change is based on. If it is no longer current, the error has CodeOutdated.
	Revision string `json:"revision,omitempty"`
}

// SetLabels changes a guest's tags or its note.
func (c *Client) SetLabels(ctx context.Context, name string, r LabelsRequest) (*Guest, error) {
	return call[Guest](ctx, c, http.MethodPost, "/guests/"+url.PathEscape(name)+"/labels", r)
}
