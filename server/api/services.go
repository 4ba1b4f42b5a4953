package api

import (
	"time"

	"github.com/pollux-ha/pollux/audit/opinfo"
	"github.com/pollux-ha/pollux/cluster/guests/dispatch"
	"github.com/pollux-ha/pollux/console"
)

var CallAgent = declare(Declaration{
	Name: "agent", Route: "POST /api/v1/guests/{name}/agent", Summary: "Send a command to the guest agent",
	Roles: staff,
	Audit: logged("call", "called", "the agent of {guest}", 0),
}, func(c *call, q *console.AgentRequest, a *console.AgentAnswer) (action, error) {
	a.Guest, a.Command = c.name, q.Command
	limit := time.Duration(min(max(q.LimitSeconds, -1), 1e9) * float64(time.Second))
	_, err := c.Agents.Check(c.name, q.Command, limit)
	return func() error {
		reply, err := c.Agents.Execute(c.ctx, c.name, q.Command, limit, q.Operator)
		if a.Answer = reply.Answer; reply.ThawsInMS > 0 {
			a.ThawsAt = time.Now().Add(time.Duration(reply.ThawsInMS) * time.Millisecond).Truncate(time.Second)
		}
		return err
	}, err
})

var Balloon = declare(Declaration{
	Name: "balloon", Route: "POST /api/v1/guests/{name}/balloon", Summary: "Set the target of a guest's memory balloon",
	Roles: staff,
	Audit: logged("ask", "asked", "{guest} to keep[ {memory_bytes} bytes of] its memory", opinfo.Forwarded),
}, func(c *call, q *console.BalloonRequest, _ *console.Guest) (action, error) {
	a, err := c.Control.CheckBalloon(c.name, q.MemoryBytes)
	return c.forward(a.Primary.Host, dispatch.Request{MemoryBytes: q.MemoryBytes}), err
})
