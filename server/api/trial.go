package api

import (
	"github.com/pollux-ha/pollux/cluster/raftstate"
	"github.com/pollux-ha/pollux/console"
)

var RunTrial = declare(Declaration{
	Name: "trial", Route: "POST /api/v1/trials", Summary: "Run a test guest for as long as the request lasts",
	Roles: admins,
	Audit: logged("create", "created", "a test guest", 0),
}, func(c *call, q *console.TrialRequest, _ *struct{}) (action, error) {
	spec := c.Trials.Spec(q.With, raftstate.NetSpec{MAC: q.MAC, Bridge: q.Bridge}, q.Address)
	if err := c.Trials.Check(q.Name, spec); err != nil {
		return nil, err
	}
	return func() error { return c.Trials.Run(c.ctx, q.Name, spec, q.Operator) }, c.chooseCPU(&spec)
})
