package restorepoints

import (
	"errors"
	"slices"
	"time"

	"github.com/pollux-ha/pollux/cluster/backup/restorepoint"
	"github.com/pollux-ha/pollux/console"
)

// The operations that replace the guest's disks.
var (
	restoreByID   = restore("restore by ID", func(*run, *point) bool { return true }, byID)
	restoreByTime = restore("restore by time", func(_ *run, p *point) bool { return p.Kind != restorepoint.Undo },
		func(p *point) console.RestoreRequest { return console.RestoreRequest{At: p.Time, DisksOnly: p.Memory} })
	undo   = restore("undo restore", func(_ *run, p *point) bool { return p.Kind == restorepoint.Undo }, byID)
	revert = restore("revert", func(_ *run, p *point) bool { return isSnapshot(p) },
		func(p *point) console.RestoreRequest {
			return console.RestoreRequest{Snapshot: p.Name, DisksOnly: p.Memory}
		})
	revertMemory = restore("revert with memory", func(r *run, p *point) bool { return p.Memory && slices.Equal(p.sizes, diskSizes(r.before)) },
		func(p *point) console.RestoreRequest { return console.RestoreRequest{Snapshot: p.Name} })
)

func byID(p *point) console.RestoreRequest {
	return console.RestoreRequest{Point: p.ID, DisksOnly: p.Memory}
}

func restore(name string, suits func(*run, *point) bool, request func(*point) console.RestoreRequest) *operation {
	candidates := func(r *run) []*point {
		return filter(r.points, func(p *point) bool {
			return suits(r, p) && len(p.sizes) <= len(r.before.Spec.Disks) && !slices.Contains(p.sizes, ballastBytes)
		})
	}
	return &operation{name: name, group: restores, needs: func(r *run) bool { return len(candidates(r)) > 0 }, do: func(c *call) error {
		if err := stop.do(c); err != nil {
			return err
		}
		p := pick(c.random, candidates(c.run)...)
		return c.restore(p, request(p))
	}}
}

// restore keeps the writer away until the cluster has settled. Only then is it known whether an interrupted restore took effect.
func (c *call) restore(p *point, request console.RestoreRequest) error {
	request.Confirm, request.Start, request.NoUndo = guest, c.random.IntN(2) == 0, c.random.IntN(8) == 0
	if c.noUndo != nil {
		request.NoUndo = *c.noUndo
	}
	send := c.client.Restore
	if request.Snapshot != "" {
		send = c.client.Revert
	}
	if !request.At.IsZero() { // as in a confirmation: the dry run selects the point
		request.DryRun = true
		plan, err := send(c.ctx, guest, request)
		if err != nil {
			return err
		}
		if plan.Point != p.ID {
			c.settled = func() {
				if !p.deleted && !planned(p.RestorePoint) {
					c.t.Fatalf("the time of %s selects point %s", p.Label(), plan.Point)
				}
			}
			return errors.New("the point was deleted meanwhile")
		}
		request.DryRun, request.At, request.Point = false, time.Time{}, plan.Point
	}
	c.writer.stop()
	c.logf("  restoring %s", p.Label())
	results := []state{p.state}
	if p.Memory && !request.DisksOnly {
		results = c.model.resumed(p.state, p.Time)
	}
	e, previous := c.model.begin(event{restore: true, results: results}), c.before.Assignment.Restored
	c.settled = func() {
		if c.err != nil && c.before.Assignment.Restored == previous {
			c.model.discard(e)
		} else {
			c.model.ack(e)
		}
	}
	err := c.awaitJob(send(c.ctx, guest, request))
	if err == nil {
		c.model.ack(e)
	}
	return err
}
