package console

import (
	"context"
	"net/http"
	"net/url"
	"strconv"
	"time"

	"github.com/pollux-ha/pollux/cluster/incident"
)

// Incident is one fault and its effects on guests. Only GET /api/v1/incidents/{id} includes its timeline and
// measurements.
type Incident = incident.Incident

// Incidents is the response to GET /api/v1/incidents, newest first.
type Incidents struct {
	Incidents []Incident `json:"incidents"`
	// More is how many the limit has left out.
	More int `json:"more,omitempty"`
	// Warnings name the members whose records may be missing.
	Warnings []string `json:"warnings,omitempty"`
}

// MaxIncidents is the highest limit of an IncidentsQuery.
const MaxIncidents = 10000

// IncidentsQuery selects incidents. The zero value selects the newest 50.
type IncidentsQuery struct {
	Guest          string
	Unacknowledged bool
	Since, Until   time.Time
	Limit          int
}

// Encode returns the query of the URL.
func (q IncidentsQuery) Encode() string {
	v := url.Values{}
	set := func(name, value string, given bool) {
		if given {
			v.Set(name, value)
		}
	}
	set("guest", q.Guest, q.Guest != "")
	set("unacknowledged", "1", q.Unacknowledged)
	set("since", q.Since.Format(time.RFC3339), !q.Since.IsZero())
	set("until", q.Until.Format(time.RFC3339), !q.Until.IsZero())
	set("limit", strconv.Itoa(q.Limit), q.Limit != 0)
	return v.Encode()
}

// Incidents lists incidents.
func (c *Client) Incidents(ctx context.Context, q IncidentsQuery) (*Incidents, error) {
	return call[Incidents](ctx, c, http.MethodGet, "/incidents?"+q.Encode(), nil)
}

// Incident returns an incident by its ID, or a unique prefix of it.
func (c *Client) Incident(ctx context.Context, id string) (*Incident, error) {
	return call[Incident](ctx, c, http.MethodGet, "/incidents/"+url.PathEscape(id), nil)
}

// AcknowledgeIncident marks an incident as seen.
func (c *Client) AcknowledgeIncident(ctx context.Context, id string, r AcknowledgeRequest) (*Incident, error) {
	return call[Incident](ctx, c, http.MethodPost, "/incidents/"+url.PathEscape(id)+"/acknowledge", r)
}
