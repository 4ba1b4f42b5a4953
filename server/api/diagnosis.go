package api

import (
	"github.com/pollux-ha/pollux/console"
	"github.com/pollux-ha/pollux/fencing/edac"
)

var ReportMemoryErrors = declare(Declaration{
	Name: "report memory errors", Route: "POST /api/v1/memory-errors", Summary: "Report errors of this host's memory",
	Roles: staff,
	Audit: logged("report", "reported", "memory errors[ of {module}]", 0),
}, func(c *call, q *console.MemoryErrorsRequest, _ *struct{}) (action, error) {
	e := edac.Errors{Module: q.Module, Corrected: q.Corrected, Uncorrected: q.Uncorrected}
	return func() error { return c.d.Monitor().Report(c.ctx, e, q.Operator) }, c.d.Monitor().CheckReport(e)
})
