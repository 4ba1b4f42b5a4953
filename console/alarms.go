package console

import (
	"context"
	"net/http"
	"net/url"

	"github.com/pollux-ha/pollux/cluster/alarms"
)

// Alarm is a condition that needs an operator's attention: GET /api/v1/alarms.
type Alarm = alarms.Alarm

// AcknowledgeRequest acknowledges an alarm: POST /api/v1/alarms/{id}/acknowledge. DELETE withdraws the acknowledgement.
type AcknowledgeRequest struct {
	Note     string `json:"note,omitempty"`
	Operator string `json:"operator,omitempty"`
	DryRun   bool   `json:"dry_run,omitempty"`
}

// Alarms lists the active alarms.
func (c *Client) Alarms(ctx context.Context) ([]Alarm, error) {
	a, err := call[[]Alarm](ctx, c, http.MethodGet, "/alarms", nil)
	if err != nil {
		return nil, err
	}
	return *a, nil
}

// AlarmGroup is a cause and the guests that it affects: GET /api/v1/alarms/causes.
type AlarmGroup = alarms.Group

// AlarmsByCause lists the active alarms, grouped by cause.
func (c *Client) AlarmsByCause(ctx context.Context) ([]AlarmGroup, error) {
	a, err := call[[]AlarmGroup](ctx, c, http.MethodGet, "/alarms/causes", nil)
	if err != nil {
		return nil, err
	}
	return *a, nil
}

// Acknowledge records that an alarm is being handled.
func (c *Client) Acknowledge(ctx context.Context, id string, r AcknowledgeRequest) (*Alarm, error) {
	return call[Alarm](ctx, c, http.MethodPost, "/alarms/"+url.PathEscape(id)+"/acknowledge", r)
}

// Unacknowledge withdraws the acknowledgement of an alarm.
func (c *Client) Unacknowledge(ctx context.Context, id string, r AcknowledgeRequest) (*Alarm, error) {
	return call[Alarm](ctx, c, http.MethodDelete, "/alarms/"+url.PathEscape(id)+"/acknowledge", r)
}
