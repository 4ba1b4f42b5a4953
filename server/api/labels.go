package api

import (
	"github.com/pollux-ha/pollux/cluster/guests/labels"
	"github.com/pollux-ha/pollux/console"
)

var SetLabels = declare(Declaration{
	Name: "set-labels", Route: "POST /api/v1/guests/{name}/labels", Summary: "Set a guest's tags or note",
	Roles: staff, Level: 2,
	Audit:    logged("set", "set", "the tags and the note of {guest}[ (tags: {tags})]", 0),
	replaces: guestResource("", labels.Kind, func(g *console.Guest) string { return revisionOf(g.Assignment.Created, g.Tags, g.Note) }, nil),
}, func(c *call, q *console.LabelsRequest, g *console.Guest) (action, error) {
	if err := c.describe(g); err != nil {
		return nil, err
	}
	old := c.d.Node().Document(labels.Kind, c.name)
	next, err := labels.Of(old, c.before.Created).With(labels.Change{Tags: q.Tags, Add: q.AddTags, Remove: q.RemoveTags, Note: q.Note})
	if err != nil {
		return nil, invalid(err)
	}
	g.Tags, g.Note = next.Tags, next.Note
	c.warn(c.retentionEffect(c.Backups.PreviewTags(&c.before, next.Tags)).Warnings...)
	return func() error {
		err := c.Register.SetLabels(c.ctx, &c.before, old, next, q.Operator)
		if err == nil {
			c.Backups.AwaitPolicies(c.ctx, c.before)
		}
		return err
	}, c.Register.CheckLabels(&c.before, next)
})
