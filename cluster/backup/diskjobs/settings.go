package diskjobs

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/pollux-ha/pollux/cluster/backup/backupstore"
	"github.com/pollux-ha/pollux/cluster/backup/settings"
	"github.com/pollux-ha/pollux/cluster/host/disks"
	"github.com/pollux-ha/pollux/cluster/host/supervisor"
	"github.com/pollux-ha/pollux/cluster/raftstate"
	"github.com/pollux-ha/pollux/internal/errdefs"
	"github.com/pollux-ha/pollux/internal/throttle"
)

// maxSettingsRejections is how often the cluster may reject a setting. A conflict with a concurrent change is
// transient, but a full document store is not.
const maxSettingsRejections = 5

// describe returns what a restore point records about a guest.
func (d *Manager) describe(a raftstate.Assignment) backupstore.Description {
	about := supervisor.Describe(d.deps.Cluster, a)
	about.Settings, about.Stopped = settings.Read(&a, d.deps.Node.Document), a.StoppedByOperator()
	return about
}

// withStartOrder gives a guest that a restore creates its whole start order, including guests that are restored later.
func (d *Manager) withStartOrder(c *raftstate.Command, after []string) {
	spec := c.Spec.Clone()
	spec.StartAfter = slices.DeleteFunc(slices.Clone(after), func(guest string) bool { _, exists := d.deps.Node.Guest(guest); return !exists })
	if len(spec.StartAfter) < len(after) && d.deps.Node.CheckLevel(raftstate.AnyOrderLevel) == nil { // until level 6
		spec.StartAfter, c.Restoration.AnyOrder = after, true
	}
	c.Spec = &spec
}

// restoreSettings gives a recreated guest its settings. It runs again after a crash, and keeps what an operator has set
// meanwhile.
func (d *Manager) restoreSettings(ctx context.Context, s *disks.Staged) {
	for refusals := 0; ; {
		err := d.postSettings(ctx, s)
		if errors.Is(err, errdefs.ErrRefused) {
			refusals++
		}
		if refusals == maxSettingsRejections {
			d.fault("the settings of "+s.Command.Guest+" can't be restored", err)
			return
		}
		if err == nil || !throttle.Sleep(ctx, retryDelay) {
			return
		}
	}
}

func (d *Manager) postSettings(ctx context.Context, s *disks.Staged) (err error) {
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	a, exists := d.deps.Node.Guest(s.Command.Guest)
	if !exists || !s.Wanted(a) {
		return nil
	}
	now := time.Now().UTC()
	for _, next := range s.Settings.Documents(a.Created, now) {
		old := d.deps.Node.Document(next.Kind, a.Guest)
		set := settings.Read(&a, d.deps.Node.Document).Documents(a.Created, now)
		if !slices.ContainsFunc(set, func(o settings.Document) bool { return o.Kind == next.Kind }) {
			err = errors.Join(err, d.deps.Node.Post(ctx, old, next.Body, s.Command.Operator))
		}
	}
	return err
}
