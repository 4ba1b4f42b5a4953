package guests

import (
	"context"
	"fmt"

	"github.com/pollux-ha/pollux/cluster/base/refusal"
	"github.com/pollux-ha/pollux/cluster/guests/orders"
	"github.com/pollux-ha/pollux/cluster/judge/backupplan"
	"github.com/pollux-ha/pollux/cluster/link"
	"github.com/pollux-ha/pollux/cluster/pact"
	"github.com/pollux-ha/pollux/plain"
)

// CheckBackup says which host would back a running guest up into a directory, or why none can. host is the wanted one; "": that of the replica,
// where it costs the guest nothing, and without one the primary's.
func (c *Control) CheckBackup(name, dir, host string) (string, error) {
	a, err := c.p.Node.Find(name)
	if err != nil {
		return "", err
	}
	if !a.Runs() {
		return "", fmt.Errorf("%w: the guest does not run: copy its disks on %s with `pollux disk export`", refusal.ErrRefused, a.CurrentDisk.Host)
	}
	if err := backupplan.CheckDirectory(dir); err != nil {
		return "", fmt.Errorf("%w: %w", refusal.ErrRefused, err)
	}
	if !a.Spec.KeepsState() {
		return "", fmt.Errorf("%w: the guest has no disk that it writes to", refusal.ErrRefused)
	}
	return copyOn(a, host)
}

// copyOn is the host whose copy of a running guest is read: the wanted one, or the best.
func copyOn(a pact.Assignment, host string) (string, error) {
	for _, h := range backupplan.Sources(&a) {
		if host == "" || host == h {
			return h, nil
		}
	}
	return "", fmt.Errorf("%w: %s holds no whole copy of the guest just now", refusal.ErrRefused, plain.Shell(host))
}

// Backup has a host copy a running guest's disks, as of one moment, into new files in a directory there; with series, into the next ones of a series. It
// does not wait for it: the status of that host's process tells.
func (c *Control) Backup(ctx context.Context, name, dir string, series bool, host, operator string) (string, error) {
	host, err := c.CheckBackup(name, dir, host)
	if err != nil {
		return "", err
	}
	kind := link.OrderBackup
	if series {
		kind = orders.BackupSeries
	}
	if err := c.p.Log.Record(ctx, operator, name, kind, map[string]any{"path": dir, "host": host}); err != nil {
		return "", err
	}
	return host, c.p.give(ctx, host, orders.Order{Kind: kind, Guest: name, Path: dir, Operator: operator})
}

// StopBackup has a host give up the backup of a guest that it makes. It does not wait for that.
func (c *Control) StopBackup(ctx context.Context, name, host, operator string) error {
	c.p.Log.RecordAnyway(ctx, operator, name, link.OrderBackupStop, map[string]any{"host": host})
	return c.p.give(ctx, host, orders.Order{Kind: link.OrderBackupStop, Guest: name, Operator: operator})
}
