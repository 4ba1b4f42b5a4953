package api

import (
	"github.com/pollux-ha/pollux/cluster/operations/tasks"
	"github.com/pollux-ha/pollux/cluster/site"
	"github.com/pollux-ha/pollux/console"
)

var StartSiteTest = declare(Declaration{
	Name: "test-site", Route: "POST /api/v1/sites/{name}/test", Summary: "Start another site's guests on an isolated network, and probe them",
	Roles: staff, Level: site.StandbyLevel, Task: tasks.SiteTest,
	Audit: logged("test", "began to test", "the failover of a site[, {site}]", 0),
}, func(c *call, q *console.SiteTestRequest, out *console.SiteTestPlan) (action, error) {
	t, err := c.Sites.Directed(c.name, false)
	if err != nil {
		return nil, err
	}
	p, err := c.Sites.PlanTest(c.ctx, &t, q.Guests)
	out.Link, out.Guests = t.Name, p.Guests
	return func() (err error) {
		out.ID, err = c.Sites.StartTest(c.ctx, t, p, q.Operator)
		return err
	}, err
})
