package guests

import (
	"fmt"

	"github.com/pollux-ha/pollux/cluster/backup/backupplan"
	"github.com/pollux-ha/pollux/cluster/raftstate"
	"github.com/pollux-ha/pollux/internal/errdefs"
	"github.com/pollux-ha/pollux/internal/textfmt"
)

// CheckBackup returns the host that would back up a guest into a directory, or an error if none can. host is the
// requested one. If it is "", the replica's host is used, where a backup does not slow the guest, or else the
// primary's.
func (c *Control) CheckBackup(name, dir, host string) (string, error) {
	a, err := c.p.Node.Find(name)
	if err != nil {
		return "", err
	}
	if len(backupplan.Sources(&a)) == 0 {
		return "", fmt.Errorf("%w: the guest is about to start: wait until it runs, or stop it", errdefs.ErrRefused)
	}
	if err := backupplan.CheckTarget(dir); err != nil {
		return "", fmt.Errorf("%w: %w", errdefs.ErrRefused, err)
	}
	if err := c.p.Node.CheckLevel(backupplan.TargetLevel(dir)); err != nil {
		return "", err
	}
	if !a.Spec.HasWritableDisk() {
		return "", fmt.Errorf("%w: the guest has no writable disk", errdefs.ErrRefused)
	}
	return sourceHost(a, host, c.p.reachable)
}

// sourceHost returns the host whose copy of a guest is read: the requested one, or else the best.
func sourceHost(a raftstate.Assignment, host string, alive func(host string) bool) (string, error) {
	if host == "" && a.SecondDisk() != "" {
		return a.BootHost(alive), nil
	}
	for _, h := range backupplan.Sources(&a) {
		if host == "" || host == h {
			return h, nil
		}
	}
	return "", fmt.Errorf("%w: %s currently has no complete disk copy of the guest", errdefs.ErrRefused, textfmt.Shell(host))
}
