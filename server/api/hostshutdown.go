package api

import (
	"github.com/pollux-ha/pollux/cluster/placement/eligibility"
	"github.com/pollux-ha/pollux/console"
)

var ShutDownHost = declare(Declaration{
	Name: "the host shuts down", Route: "POST /api/v1/host-shutdown", Summary: "Move or stop this host's guests before it is powered off",
	Roles: admins, Confirm: "shutting down a host",
	Audit: logged("prepare", "prepared", "the shutdown of {member}", 0),
}, func(c *call, q *console.HostShutdownRequest, out *console.HostShutdown) (action, error) {
	if err := c.d.Evacuation().CheckShutDown(); err != nil {
		return nil, console.Errorf(console.CodeRefused, "%v", err)
	}
	c.target, out.Host, out.Guests = c.d.Name(), c.d.Name(), map[string]string{}
	forecasts := c.d.Evacuation().Forecasts()
	for _, a := range c.d.Node().Guests() {
		if a.Runs() && a.Primary.Host == out.Host {
			out.Guests[a.Guest] = "it runs here (" + string(a.ReportedMode()) + ")"
			if f, mirrored := forecasts[a.Guest]; mirrored && q.DryRun {
				if why := c.d.Evacuation().MoveBlocker(c.ctx, a, eligibility.LastResort); why != "" {
					out.Guests[a.Guest] += ", and would shut down with its host: " + why
				} else {
					out.Guests[a.Guest] += ", and " + f.Text(a.Replica.Host)
				}
			}
		}
	}
	return func() (err error) {
		ctx, cancel := c.deadline(forever)
		defer cancel()
		if out.Guests, err = c.d.Evacuation().ShutDown(ctx, q.Operator); !wantsWait(q.Wait) {
			return nil
		}
		return err
	}, nil
})
