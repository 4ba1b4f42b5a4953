package api

import (
	"context"
	"fmt"
	"slices"

	"github.com/pollux-ha/pollux/cluster/guests/library"
	"github.com/pollux-ha/pollux/cluster/judge/activity"
	"github.com/pollux-ha/pollux/cluster/judge/images"
	"github.com/pollux-ha/pollux/cluster/pact"
	"github.com/pollux-ha/pollux/console"
	"github.com/pollux-ha/pollux/internal/base/names"
	"github.com/pollux-ha/pollux/internal/base/opinfo"
	"github.com/pollux-ha/pollux/internal/base/plain"
	"github.com/pollux-ha/pollux/internal/base/refusal"
)

var ImportImage = declare(Declaration{
	Name: "import-image", Route: "POST /api/v1/images/{name}/import", Summary: "Create a guest from an OVA or disk image, at the host that has it",
	Roles: admins, Level: 4, Task: activity.Import,
	Audit: logged("import", "began to import", "[{guest} from ]the image[ {name}]", opinfo.Data),
}, func(c *call, q *console.ImportImageRequest, out *console.ImageImport) (action, error) {
	if err := invalid(names.Guest(q.Guest)); err != nil {
		return nil, err
	}
	if len(q.Networks) > pact.MaxNets {
		return nil, console.Errorf(console.CodeInvalid, "a guest can have at most %d NICs", pact.MaxNets)
	}
	if _, exists := c.d.Node().Guest(q.Guest); exists {
		return nil, fmt.Errorf("%w: %q", refusal.ErrExists, q.Guest)
	}
	job, err := c.Library.NewImport(c.name, q.Guest, q.ImportOptions)
	if err != nil {
		return nil, err
	}
	plan, err := job.Plan(c.ctx)
	if err != nil {
		return nil, err
	}
	plan.Spec.Hosts = []string{c.d.Name()}
	if q.Replica != "" {
		plan.Spec.Hosts = append(plan.Spec.Hosts, q.Replica)
	}
	create := console.CreateRequest{Name: q.Guest, Spec: plan.Spec, Start: q.Start}
	var guest console.Guest
	if err := c.delegate(c.r, CreateGuest.Request("", create), envelope{operator: c.operator, dryRun: true}, &guest); err != nil {
		return nil, err
	}
	*out = console.ImageImport{ImportPlan: *plan, Warnings: guest.Warnings}
	return func() error {
		if err := c.record(q.Guest, map[string]any{"name": c.name, "hosts": plan.Spec.Hosts}); err != nil {
			return err
		}
		c.beginImport(job, plan, create)
		return nil
	}, nil
})

// beginImport converts the disks as a task, and then creates the guest as the caller.
func (c *call) beginImport(job *library.Import, reviewed *images.ImportPlan, create console.CreateRequest) {
	detached := context.WithoutCancel(c.ctx)
	ctx, cancel := context.WithCancelCause(detached)
	task := c.d.Operators().Start(c.ctx, activity.Import.Task(c.what, create.Name, c.name))
	task.Cancellable(cancel, c.op.Roles...)
	progress := func(r images.ImportReport) {
		task.Progress(r.Done, r.Total, fmt.Sprintf("converting disk %d of %d", r.Disk+1, len(create.Spec.Disks)))
	}
	finish := func(converted *images.ImportPlan) (keep bool, err error) {
		if len(converted.Spec.Disks) != len(create.Spec.Disks) {
			return false, fmt.Errorf("the image has %d disks, and %d were planned", len(converted.Spec.Disks), len(create.Spec.Disks))
		}
		create.Spec.Disks = slices.Clone(converted.Spec.Disks) // with their exact sizes
		for i := range min(len(create.Spec.Nets), len(converted.Spec.Nets)) {
			create.Spec.Nets[i].Model = converted.Spec.Nets[i].Model // Windows may have rejected the virtio drivers
		}
		err = c.delegate(c.r.WithContext(detached), CreateGuest.Request("", create), envelope{operator: c.operator}, nil)
		if note := plain.Short(converted.NewSince(reviewed), 1900); err == nil && note != "" { // nobody watches the task's end
			return true, c.delegate(c.r.WithContext(detached), SetLabels.Request(create.Name, console.LabelsRequest{Note: &note}), envelope{operator: c.operator}, nil)
		}
		return err != nil && explain(err).Code == console.CodeUnknown, err
	}
	go func() {
		select {
		case <-c.ended:
			cancel(refusal.ErrEnding)
		case <-ctx.Done():
		}
	}()
	go func() { // Close does not wait: what is left is removed at the next start
		defer cancel(nil)
		task.End(job.Convert(ctx, progress, finish))
	}()
}
