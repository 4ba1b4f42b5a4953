package api

import (
	"net/http"
	"time"

	"github.com/pollux-ha/pollux/audit/opinfo"
	"github.com/pollux-ha/pollux/cluster/backup/retention"
	"github.com/pollux-ha/pollux/cluster/operations"
	"github.com/pollux-ha/pollux/console"
	"github.com/pollux-ha/pollux/internal/names"
)

const maxHoldReason = 200

func (s *Server) holds(*http.Request) (any, error) {
	return console.Holds{Holds: s.d.Guests().Catalog.Holds()}, nil
}

var PlaceHold = declare(Declaration{
	Name: "hold-restore-points", Route: "POST /api/v1/holds", Summary: "Stop all deletion of restore points, for a guest or the cluster",
	Roles: staff, Level: retention.Level,
	Audit: logged("place", "placed", "a hold on restore points[ of {scope}]", opinfo.Exception|opinfo.Urgent),
}, func(c *call, q *console.HoldRequest, out *console.Holds) (action, error) {
	if err := checkHold(q); err != nil {
		return nil, err
	}
	if _, err := c.d.Node().Find(q.Guest); err != nil && !q.All && len(c.Catalog.List(q.Guest)) == 0 {
		return nil, err
	}
	for _, t := range c.Sites.Status(time.Now()) {
		if t.To != nil {
			c.warn("the copies at site " + t.Name + " need a hold of their own: run this command there too")
		}
	}
	h := console.Hold{Guest: q.Guest, Reason: q.Reason, By: operations.Name(q.Operator), Since: time.Now().UTC()}
	return c.changeHold(h, out, func() error { return c.Catalog.PlaceHold(c.ctx, h) }), nil
})

var ReleaseHold = declare(Declaration{
	Name: "release-restore-points", Route: "POST /api/v1/holds/release", Summary: "Release a hold on restore points",
	Roles: admins, Level: retention.Level,
	Audit: logged("release", "released", "the hold on restore points[ of {scope}]", opinfo.Exception),
}, func(c *call, q *console.HoldRequest, out *console.Holds) (action, error) {
	if err := checkHold(q); err != nil {
		return nil, err
	}
	h := console.Hold{Guest: q.Guest, Reason: q.Reason}
	if c.Catalog.Hold(q.Guest) == nil {
		return nil, console.Errorf(console.CodeRefused, "no hold was placed on %s: `pollux backup holds` lists them", h.Scope())
	}
	c.reduces(q.Guest, "released the hold on the restore points of "+h.Scope())
	return c.changeHold(h, out, func() error { return c.Catalog.ReleaseHold(c.ctx, q.Guest) }), nil
})

func checkHold(q *console.HoldRequest) error {
	switch {
	case q.All == (q.Guest != ""):
		return console.Errorf(console.CodeInvalid, "specify either a guest or all")
	case len(q.Reason) > maxHoldReason:
		return console.Errorf(console.CodeInvalid, "the reason has %d bytes: shorten it to %d", len(q.Reason), maxHoldReason)
	case q.All:
		return nil
	}
	return invalid(names.Guest(q.Guest))
}

// changeHold is an action that responds with all holds.
func (c *call) changeHold(h console.Hold, out *console.Holds, change func() error) action {
	out.Holds = c.Catalog.Holds()
	return func() error {
		err := c.record(h.Guest, map[string]any{"scope": h.Scope(), "note": h.Reason})
		if err == nil {
			err = change()
		}
		out.Holds = c.Catalog.Holds()
		return err
	}
}
