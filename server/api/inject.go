package api

import (
	"cmp"

	"github.com/pollux-ha/pollux/audit/opinfo"
	"github.com/pollux-ha/pollux/cluster/guests/faultinject"
	"github.com/pollux-ha/pollux/cluster/ipc"
	"github.com/pollux-ha/pollux/console"
)

var InjectFault = declare(Declaration{
	Name: "inject-fault", Route: "POST /api/v1/guests/{name}/fault", Summary: "Inject a fault into a guest",
	Roles: admins, Confirm: "a fault in a guest that is not a test guest (`pollux guest create --test`)",
	Audit: logged("inject", "injected", "a[ {fault}] fault into {guest}[ on {host}]", opinfo.Exception),
	Aliases: aliases{
		"damage":        logged("inject", "injected", "a memory fault into {guest}", opinfo.Forwarded),
		"disk-fault":    logged("inject", "injected", "a disk fault into {guest}", opinfo.Forwarded),
		"link-fault":    logged("inject", "injected", "a link fault into {guest}", opinfo.Forwarded),
		"process-fault": logged("inject", "injected", "a process fault into {guest}", opinfo.Forwarded|opinfo.Urgent),
	},
}, func(c *call, q *console.FaultRequest, _ *console.Guest) (action, error) {
	f, err := faultOf(q)
	if err != nil {
		return nil, err
	}
	if _, err = c.Faults.Check(c.name, f); c.before.Spec.Test {
		c.danger = ""
	}
	// Clients use the dry run to learn whether they have to ask.
	return func() error { return c.Faults.Inject(c.ctx, c.name, f, q.Operator) }, cmp.Or(err, c.checkConfirmed())
})

func faultOf(q *console.FaultRequest) (f faultinject.Fault, err error) {
	if q.Copy != "" && q.Copy != "primary" && q.Copy != "replica" {
		return f, console.Errorf(console.CodeInvalid, "copy %q: primary or replica", q.Copy)
	}
	f.Replica = q.Copy == "replica"
	switch q.Fault {
	case "memory":
		f.Memory = &ipc.Damage{Page: ipc.AnyPage, State: q.State, Quiet: q.Quiet}
		if q.Page != nil {
			if f.Memory.Page = *q.Page; *q.Page < 0 {
				return f, console.Errorf(console.CodeInvalid, "page %d: pages are numbered from 0", *q.Page)
			}
		}
	case "disk":
		if f.Disk = q.Disk; q.Disk == nil {
			return f, console.Errorf(console.CodeInvalid, "fault \"disk\": the field disk is required")
		}
	case "link":
		if f.Link = q.Link; q.Link == nil {
			return f, console.Errorf(console.CodeInvalid, "fault \"link\": the field link is required")
		}
	case "process":
		if f.Process = q.Process; q.Process == nil {
			return f, console.Errorf(console.CodeInvalid, "fault \"process\": the field process is required")
		}
	default:
		return f, console.Errorf(console.CodeInvalid, "fault %q: use memory, disk, link or process", q.Fault)
	}
	return f, nil
}
