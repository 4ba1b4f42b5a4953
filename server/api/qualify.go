package api

import (
	"github.com/pollux-ha/pollux/cluster/operations"
	"github.com/pollux-ha/pollux/console"
)

var RecordQualification = declare(Declaration{
	Name: "qualify", Route: "POST /api/v1/qualifications", Summary: "Record that hosts were qualified",
	Roles: staff, Quiet: true,
	Audit: logged("record", "recorded", "a qualification", 0),
}, func(c *call, q *console.QualifiedRequest, _ *struct{}) (action, error) {
	report := operations.Qualification(q.Qualification)
	return func() error { return c.d.Operators().RecordQualification(c.ctx, report, q.Operator) }, report.Check()
})
