package qmp

import (
	"context"
	"encoding/json"
	"fmt"
	"time"
)

// AwaitMigration waits until the requested migration reaches a state, such as "completed" or "colo".
func (c *Conn) AwaitMigration(ctx context.Context, state string) error {
	for {
		b, err := c.Do(ctx, "query-migrate", nil)
		if err != nil {
			return err
		}
		var m struct {
			Status string `json:"status"`
			Reason string `json:"error-desc"`
		}
		if err := json.Unmarshal(b, &m); err != nil {
			return fmt.Errorf("query-migrate: %w", err)
		}
		switch m.Status {
		case state:
			return nil
		case "failed", "cancelled", "completed":
			return fmt.Errorf("the migration is %s, not %s: %s", m.Status, state, m.Reason)
		}
		select {
		case <-time.After(20 * time.Millisecond):
		case <-ctx.Done():
			return fmt.Errorf("the migration is still in state %q: %w", m.Status, ctx.Err())
		}
	}
}
