package supportbundle

import (
	"context"

	"github.com/pollux-ha/pollux/console"
)

// incidents returns the newest incidents, with timelines and measurements for as many as time allows.
func incidents(ctx context.Context, c *console.Client) (*console.Incidents, error) {
	all, err := c.Incidents(ctx, console.IncidentsQuery{})
	if err != nil {
		return nil, err
	}
	for n, brief := range all.Incidents {
		full, err := c.Incident(ctx, brief.ID)
		if err != nil {
			all.Warnings = append(all.Warnings, "details are missing from "+brief.ID+" on: "+err.Error())
			break
		}
		all.Incidents[n] = *full
	}
	return all, nil
}
