package api

import (
	"net/http"

	"github.com/pollux-ha/pollux/audit/opinfo"
	"github.com/pollux-ha/pollux/cluster/failover/stonith"
	"github.com/pollux-ha/pollux/cluster/raftstate"
	"github.com/pollux-ha/pollux/console"
)

func (s *Server) fencing(*http.Request) (any, error) { return s.d.Fencer().Info(), nil }

var TestFence = declare(Declaration{
	Name: "test fencing", Route: "POST /api/v1/fence/test", Summary: "Query a host's fence device, or power the host off",
	Roles: admins, Confirm: "powering off a host", Secret: true,
	Audit:   logged("test", "tested", "fencing", 0),
	Aliases: aliases{"power off a host": logged("power off", "powered off", "a host[, {target}]", opinfo.Exception)},
}, func(c *call, q *console.FenceTestRequest, out *console.FenceDevice) (action, error) {
	o := stonith.Request{Host: q.Host, Off: q.Off, EvenPrimary: q.EvenPrimary, Operator: q.Operator}
	if err := c.d.Fencer().Check(o); err != nil {
		return nil, err
	}
	test := func() (err error) {
		*out, err = c.d.Fencer().Test(c.ctx, o)
		return err
	}
	if c.target, o.Off = q.Host, q.Off && !q.DryRun; !o.Off { // a query changes nothing
		return nil, test()
	}
	return test, nil
})

var ResetMember = declare(Declaration{
	Name: "reset a member that is kept out", Route: "POST /api/v1/members/{name}/reset", Summary: "Release a host from quarantine",
	Roles: staff,
	Audit: logged("release", "released", "{name} from quarantine", 0),
}, func(c *call, q *console.ResetMemberRequest, out *[]raftstate.Quarantine) (_ action, err error) {
	*out, err = c.d.Members().CheckReadmit(c.name)
	return func() error { return c.d.Members().Readmit(c.ctx, c.name, q.Operator) }, err
})
