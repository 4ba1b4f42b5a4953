package console

import (
	"context"
	"fmt"
	"net/http"
	"net/url"
	"time"

	"github.com/pollux-ha/pollux/cluster/ipc"
	"github.com/pollux-ha/pollux/cluster/raftstate"
)

// SetModeRequest sets a guest's replication mode: POST /api/v1/guests/{name}/mode.
type SetModeRequest struct {
	// Mode is "checkpoints", "lockstep", "always-lockstep" or "mirror".
	Mode     raftstate.OutputMode `json:"mode"`
	Operator string               `json:"operator,omitempty"`
	DryRun   bool                 `json:"dry_run,omitempty"`
	// Revision, if set, is the one that the change is based on. If it is no longer current, the error has CodeOutdated.
	Revision string `json:"revision,omitempty"`
}

// SetMode sets a guest's replication mode. The response's warnings describe the cost.
func (c *Client) SetMode(ctx context.Context, name string, r SetModeRequest) (*Guest, error) {
	return call[Guest](ctx, c, http.MethodPost, "/guests/"+url.PathEscape(name)+"/mode", r)
}

// Lockstep returns sentences on whether the guest is in lockstep, why not, and what lockstep saves and costs. It
// returns nil if the guest's mode does not allow lockstep.
func (g *Guest) Lockstep() (lines []string) {
	if !g.Spec.Mode.RunsReplica() {
		return nil
	}
	var l *ipc.Lockstep
	var second *ipc.SecondCopy
	for _, p := range g.Processes {
		switch {
		case p.Status == nil:
		case p.Host == g.Primary && p.Status.Role == ipc.RolePrimary:
			if l = p.Status.Lockstep; l == nil {
				return []string{"It uses checkpoints: its process runs an older release."}
			}
		case p.Host == g.Replica:
			second = p.Status.SecondCopy
		}
	}
	us := func(v float64) time.Duration { return time.Duration(v * 1e3).Round(10 * time.Microsecond) }
	switch {
	case l == nil:
		return []string{"It can use lockstep once it is running and protected."}
	case l.State != ipc.InLockstep:
		lines = append(lines, "It uses checkpoints now: "+l.Why+".")
	case l.WaitUs > 0 && l.CheckpointUs > 0:
		lines = append(lines, fmt.Sprintf("It is in lockstep now. A response waits %v, compared with %v with checkpoints.", us(l.WaitUs), us(l.CheckpointUs)))
	default:
		lines = append(lines, "It is in lockstep now.")
	}
	if second != nil && l.State == ipc.InLockstep {
		lines = append(lines, fmt.Sprintf("Its replica uses %.2f CPUs of %s.", second.Processors, g.Replica))
	}
	if l.Agreed+l.Differences+l.Late > 0 {
		lines = append(lines, fmt.Sprintf("Responses of primary and replica: %d matching, %d different, %d late. %s.", l.Agreed, l.Differences, l.Late, describeSaving(l.SavedSeconds)))
	}
	if l.Differed != "" {
		lines = append(lines, "First difference: "+l.Differed+".")
	}
	return lines
}

func describeSaving(seconds float64) string {
	d := time.Duration(seconds * float64(time.Second)).Round(time.Millisecond)
	if d < 0 {
		return fmt.Sprintf("Lockstep has cost them %v", -d)
	}
	return fmt.Sprintf("Lockstep has saved them %v", d)
}
