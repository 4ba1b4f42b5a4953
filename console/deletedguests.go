package console

import (
	"context"
	"net/http"
	"time"
)

// DeletedGuest is a guest that does not exist but has backups: GET /api/v1/deleted-guests.
type DeletedGuest struct {
	Guest  string    `json:"guest"`
	Points int       `json:"points"`
	Newest time.Time `json:"newest,omitzero"`
	Bytes  int64     `json:"bytes"`
}

// DeletedGuests lists the guests that do not exist but have backups, by name.
func (c *Client) DeletedGuests(ctx context.Context) ([]DeletedGuest, error) {
	all, err := call[[]DeletedGuest](ctx, c, http.MethodGet, "/deleted-guests", nil)
	if err != nil {
		return nil, err
	}
	return *all, nil
}
