package console

import (
	"context"
	"encoding/json"
	"net/http"
	"net/url"
	"time"
)

// AgentRequest sends a command to the guest agent: POST /api/v1/guests/{name}/agent.
type AgentRequest struct {
	Command string `json:"command"` // "ping", "info", "version", "freeze", "thaw", "freeze-status", "shutdown"
	// LimitSeconds is the time after which frozen file systems are thawed, even if the caller is gone. 0 means 300.
	LimitSeconds float64 `json:"limit_seconds,omitempty"`
	Operator     string  `json:"operator,omitempty"`
	DryRun       bool    `json:"dry_run,omitempty"`
}

// AgentAnswer is the response to an AgentRequest.
type AgentAnswer struct {
	Guest   string `json:"guest"`
	Command string `json:"command"`
	// Answer is the agent's reply, in the format of QEMU's guest agent; null with DryRun.
	Answer json.RawMessage `json:"answer"`
	// ThawsAt is when frozen file systems are thawed automatically. Before level 2 it may be zero, and they then stay
	// frozen.
	ThawsAt time.Time `json:"thaws_at,omitzero"`
}

// BalloonRequest sets a guest's balloon target, the memory that it should keep: POST /api/v1/guests/{name}/balloon.
type BalloonRequest struct {
	MemoryBytes uint64 `json:"memory_bytes"`
	Operator    string `json:"operator,omitempty"`
	DryRun      bool   `json:"dry_run,omitempty"`
}

// Agent sends a command to the guest agent.
func (c *Client) Agent(ctx context.Context, name string, r AgentRequest) (*AgentAnswer, error) {
	return call[AgentAnswer](ctx, c, http.MethodPost, "/guests/"+url.PathEscape(name)+"/agent", r)
}

// Balloon sets a guest's balloon target. It does not wait for the guest.
func (c *Client) Balloon(ctx context.Context, name string, r BalloonRequest) (*Guest, error) {
	return call[Guest](ctx, c, http.MethodPost, "/guests/"+url.PathEscape(name)+"/balloon", r)
}
