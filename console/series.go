package console

import (
	"context"
	"net/http"
	"net/url"
	"strconv"
	"time"
)

// Series holds the time series of a guest or a host.
type Series struct {
	From        time.Time `json:"from"`
	StepSeconds int64     `json:"step_seconds"`
	// Values are the means over each step, keyed by names that end with their unit (docs/load.md). Nil means unknown.
	Values map[string][]*float64 `json:"values"`
}

// Load is the current or past load of hosts and guests.
type Load struct {
	Hosts  []HostLoad  `json:"hosts"`
	Guests []GuestLoad `json:"guests"` // the busiest first
}

// HostLoad is the load of a host.
type HostLoad struct {
	Name string `json:"name"`
	// KnownSeconds is how much of the period has data.
	KnownSeconds float64 `json:"known_seconds"`
	// Values are means over that time, keyed as in Series. Unknown values are omitted.
	Values map[string]float64 `json:"values"`
}

// GuestLoad is the load of a guest on the selected hosts.
type GuestLoad struct {
	Name string `json:"name"`
	// Hosts are those on which it ran, and Replicas those that had its replica.
	Hosts    []string `json:"hosts,omitempty"`
	Replicas []string `json:"replicas,omitempty"`
	// Cores is the mean number of host CPUs that it used, including checkpoints and its replica. Time when it was
	// absent counts as zero.
	Cores float64 `json:"cores"`
	// KnownSeconds is how long it is known to have run there.
	KnownSeconds float64 `json:"known_seconds"`
	// Values are means over the time when it was present, keyed as in Series. Unknown values are omitted.
	Values map[string]float64 `json:"values"`
}

// Series returns a guest's time series for the given number of minutes, at most 30 days.
func (c *Client) Series(ctx context.Context, name string, minutes int) (*Series, error) {
	return call[Series](ctx, c, http.MethodGet, "/guests/"+url.PathEscape(name)+"/series?minutes="+strconv.Itoa(minutes), nil)
}

// HostSeries is Series for a host.
func (c *Client) HostSeries(ctx context.Context, name string, minutes int) (*Series, error) {
	return call[Series](ctx, c, http.MethodGet, "/members/"+url.PathEscape(name)+"/series?minutes="+strconv.Itoa(minutes), nil)
}

// Load returns the load of a host and its guests over the given number of minutes. An empty host means all, and 0
// minutes means the last few seconds.
func (c *Client) Load(ctx context.Context, host string, minutes int) (*Load, error) {
	q := url.Values{}
	if host != "" {
		q.Set("host", host)
	}
	if minutes != 0 {
		q.Set("minutes", strconv.Itoa(minutes))
	}
	return call[Load](ctx, c, http.MethodGet, "/load?"+q.Encode(), nil)
}
