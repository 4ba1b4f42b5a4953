package api

import (
	"context"
	"fmt"

	"github.com/pollux-ha/pollux/audit/opinfo"
	"github.com/pollux-ha/pollux/cluster/images"
	"github.com/pollux-ha/pollux/cluster/images/library"
	"github.com/pollux-ha/pollux/cluster/operations/tasks"
	"github.com/pollux-ha/pollux/cluster/raftstate"
	"github.com/pollux-ha/pollux/console"
	"github.com/pollux-ha/pollux/internal/errdefs"
	"github.com/pollux-ha/pollux/internal/names"
	"github.com/pollux-ha/pollux/internal/textfmt"
)

var ImportImage = declare(Declaration{
	Name: "import-image", Route: "POST /api/v1/images/{name}/import", Summary: "Create a guest from an OVA or disk image, at the host that has it",
	Roles: admins, Level: 4, Task: tasks.Import,
	Audit: logged("import", "began to import", "[{guest} from ]the image[ {name}]", opinfo.Data),
}, func(c *call, q *console.ImportImageRequest, out *console.ImageImport) (action, error) {
	if err := c.checkImport(q); err != nil {
		return nil, err
	}
	job, err := c.Library.NewImport(c.name, q.Guest, q.ImportOptions)
	if err != nil {
		return nil, err
	}
	plan, err := job.Plan(c.ctx)
	if err != nil {
		return nil, err
	}
	if q.Describe {
		out.ImportPlan = *plan
		return nil, nil
	}
	imageDisks := len(plan.Spec.Disks)
	if plan.Spec.Hosts = c.importHosts(q); q.Spec != nil {
		if err := invalid(plan.Adopt(*q.Spec)); err != nil {
			return nil, err
		}
	}
	if err := job.UseStorage(plan.Spec.Disks); err != nil {
		return nil, err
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
		c.beginImport(job, plan, create, imageDisks, q.Spec != nil)
		return nil
	}, nil
})

func (c *call) importHosts(q *console.ImportImageRequest) []string {
	if q.Replica == "" {
		return []string{c.d.Name()}
	}
	return []string{c.d.Name(), q.Replica}
}

// checkImport refuses what it can before the image is read. It gives a spec without hosts the default ones.
func (c *call) checkImport(q *console.ImportImageRequest) error {
	if q.Describe && (q.Guest != "" || !q.DryRun) {
		return console.Errorf(console.CodeInvalid, "describe needs dry_run, and no guest")
	}
	if err := names.Guest(q.Guest); err != nil && !q.Describe {
		return invalid(errdefs.At("guest", err))
	}
	if len(q.Networks) > raftstate.MaxNets {
		return invalid(errdefs.At("networks", fmt.Errorf("a guest can have at most %d NICs", raftstate.MaxNets)))
	}
	if _, exists := c.d.Node().Guest(q.Guest); exists {
		return errdefs.At("guest", fmt.Errorf("%w: %q", errdefs.ErrExists, q.Guest))
	}
	if q.Spec == nil {
		return nil
	}
	if len(q.Spec.Hosts) == 0 {
		q.Spec.Hosts = c.importHosts(q)
	}
	if q.Spec.Hosts[0] != c.d.Name() {
		return invalid(errdefs.At("hosts", fmt.Errorf("the first host must be %s, where the disks are converted", c.d.Name())))
	}
	return invalid(q.Spec.StoredVLANs().Validate())
}

// beginImport converts the image's disks as a task, and then creates the guest as the caller. If the caller has
// specified the guest, the conversion chooses none of its devices.
func (c *call) beginImport(job *library.Import, reviewed *images.ImportPlan, create console.CreateRequest, imageDisks int, specified bool) {
	detached := context.WithoutCancel(c.ctx)
	ctx, cancel := context.WithCancelCause(detached)
	task := c.d.Operators().Start(c.ctx, tasks.Import.Task(c.what, create.Name, c.name))
	task.Cancellable(cancel, c.op.Roles...)
	progress := func(r images.ImportReport) {
		task.Progress(r.Done, r.Total, fmt.Sprintf("converting disk %d of %d", r.Disk+1, imageDisks))
	}
	finish := func(converted *images.ImportPlan) (keep bool, err error) {
		if len(converted.Spec.Disks) != imageDisks {
			return false, fmt.Errorf("the image has %d disks, and %d were planned", len(converted.Spec.Disks), imageDisks)
		}
		create.Spec = create.Spec.Clone()
		for i, d := range converted.Spec.Disks {
			if create.Spec.Disks[i].SizeBytes = d.SizeBytes; !specified { // an OVF may round the size of a compressed disk
				create.Spec.Disks[i].Bus = d.Bus
			}
		}
		for i := 0; !specified && i < min(len(create.Spec.Nets), len(converted.Spec.Nets)); i++ {
			create.Spec.Nets[i].Model = converted.Spec.Nets[i].Model // Windows may have rejected the virtio drivers
		}
		if create.Spec.Clock == raftstate.ClockLocal && converted.Spec.Clock == raftstate.ClockUTC { // Windows' own time zone was found
			create.Spec.Clock, create.Spec.ClockOffset = raftstate.ClockUTC, converted.Spec.ClockOffset
		}
		err = c.delegate(c.r.WithContext(detached), CreateGuest.Request("", create), envelope{operator: c.operator}, nil)
		if note := textfmt.Short(converted.NewSince(reviewed), 1900); err == nil && note != "" { // the task ends unattended, so keep this in the note
			return true, c.delegate(c.r.WithContext(detached), SetLabels.Request(create.Name, console.LabelsRequest{Note: &note}), envelope{operator: c.operator}, nil)
		}
		return err != nil && explain(err).Code == console.CodeUnknown, err
	}
	go func() {
		select {
		case <-c.ended:
			cancel(errdefs.ErrStopping)
		case <-ctx.Done():
		}
	}()
	go func() { // Close does not wait: what is left is removed at the next start
		defer cancel(nil)
		task.End(job.Convert(ctx, progress, finish))
	}()
}
