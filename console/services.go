package console

import (
	"context"
	"encoding/json"
	"net/http"
	"net/url"
	"time"
)

// AgentRequest has the agent in a guest do something: POST /api/v1/guests/{name}/agent.
type AgentRequest struct {
	Command string `json:"command"` // "ping", "info", "version", "freeze", "thaw", "freeze-status", "shutdown"
	// LimitSeconds is after what time file systems that are frozen now are thawed, whatever becomes of whoever froze them; 0: 300.
	LimitSeconds float64 `json:"limit_seconds,omitempty"`
	Operator     string  `json:"operator,omitempty"`
	DryRun       bool    `json:"dry_run,omitempty"`
}

// AgentAnswer is what it says.
type AgentAnswer struct {
	Guest   string `json:"guest"`
	Command string `json:"command"`
	// Answer is the agent's own, whose form QEMU's guest agent documents; null with DryRun.
	Answer json.RawMessage `json:"answer"`
	// ThawsAt is when file systems that were frozen are thawed, if nobody does it before. Before level 2: it may be missing, and nobody thaws them.
	ThawsAt time.Time `json:"thaws_at,omitzero"`
}

// BalloonRequest asks a guest to keep only so much of its memory: POST /api/v1/guests/{name}/balloon.
type BalloonRequest struct {
	MemoryBytes uint64 `json:"memory_bytes"`
	Operator    string `json:"operator,omitempty"`
	DryRun      bool   `json:"dry_run,omitempty"`
}

// Agent has the agent in a guest do something.
func (c *Client) Agent(ctx context.Context, name string, r AgentRequest) (*AgentAnswer, error) {
	return call[AgentAnswer](ctx, c, http.MethodPost, "/guests/"+url.PathEscape(name)+"/agent", r)
}

// Balloon asks a guest to keep only so much of its memory. It does not wait for the guest.
func (c *Client) Balloon(ctx context.Context, name string, r BalloonRequest) (*Guest, error) {
	return call[Guest](ctx, c, http.MethodPost, "/guests/"+url.PathEscape(name)+"/balloon", r)
}
