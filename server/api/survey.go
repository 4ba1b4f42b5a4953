package api

import (
	"cmp"

	"github.com/pollux-ha/pollux/console"
	"github.com/pollux-ha/pollux/internal/errdefs"
)

var SurveyHost = declare(Declaration{
	Name: "survey", Route: "POST /api/v1/members/{name}/survey", Summary: "Inspect a host's hardware and clock",
	Roles: admins, Quiet: true,
	Audit: logged("survey", "surveyed", "the host {name}", 0),
}, func(c *call, q *console.SurveyRequest, out *console.Survey) (action, error) {
	return func() (err error) {
		if q.Brief {
			*out, err = c.d.Preflight().Brief(c.ctx, c.name)
		} else {
			*out, err = c.d.Preflight().Survey(c.ctx, c.name, q.ClockOnly)
		}
		return err
	}, c.checkMember()
})

var MeasureLink = declare(Declaration{
	Name: "gauge", Route: "POST /api/v1/members/{name}/link", Summary: "Measure a replication link to a host",
	Roles: admins,
	Audit: logged("measure", "measured", "the link to {name}", 0),
}, func(c *call, q *console.LinkRequest, out *console.LinkGauge) (action, error) {
	return func() (err error) {
		*out, err = c.d.Preflight().MeasureLink(c.ctx, c.name, q.Link)
		return err
	}, cmp.Or(c.d.Preflight().CheckLink(c.name, q.Link), c.checkMember())
})

func (c *call) checkMember() error {
	if _, exists := c.d.Node().Member(c.name); !exists && c.name != c.d.Name() {
		return errdefs.NoMember(c.name)
	}
	return nil
}
