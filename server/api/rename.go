package api

import (
	"cmp"
	"fmt"

	"github.com/pollux-ha/pollux/audit/opinfo"
	"github.com/pollux-ha/pollux/cluster/availability"
	"github.com/pollux-ha/pollux/cluster/backup/backupplan"
	"github.com/pollux-ha/pollux/cluster/backup/catalog"
	"github.com/pollux-ha/pollux/cluster/backup/snapshotplan"
	"github.com/pollux-ha/pollux/cluster/drill"
	"github.com/pollux-ha/pollux/cluster/guests/dispatch"
	"github.com/pollux-ha/pollux/cluster/guests/labels"
	"github.com/pollux-ha/pollux/cluster/operations/conflicts"
	"github.com/pollux-ha/pollux/cluster/placement"
	"github.com/pollux-ha/pollux/cluster/placement/replicamove"
	"github.com/pollux-ha/pollux/cluster/raftstate"
	"github.com/pollux-ha/pollux/cluster/raftstate/docstore"
	"github.com/pollux-ha/pollux/cluster/site"
	"github.com/pollux-ha/pollux/console"
	"github.com/pollux-ha/pollux/internal/textfmt"
	"github.com/pollux-ha/pollux/server/notify"
)

// guestReferences lists the documents that follow a renamed guest. Restore points and the records of site copies are
// not among them: they describe files, which keep their names.
var guestReferences = []docstore.Reference{
	{Kind: labels.Kind}, {Kind: availability.ObjectiveKind}, {Kind: replicamove.Kind},
	{Kind: backupplan.PlanKind}, {Kind: backupplan.RecordKind}, {Kind: snapshotplan.PlanKind}, {Kind: snapshotplan.RecordKind},
	{Kind: drill.PlanKind}, {Kind: drill.RecordKind}, {Kind: catalog.HoldKind}, {Kind: catalog.EncryptedKind},
	{Kind: placement.RuleKind}, {Kind: placement.RuleKind, Path: []string{"rule", "apart"}},
	{Kind: site.Kind, Path: []string{"to", "guests"}}, {Kind: site.Kind, Path: []string{"to", "guest_rpo_seconds"}},
	{Kind: notify.ReceiverKind, Path: []string{"guests"}},
}

var RenameGuest = declare(Declaration{
	Name: dispatch.Rename, Route: "POST /api/v1/guests/{name}/rename", Summary: "Rename a stopped guest",
	Roles: admins, Level: raftstate.RenameLevel, Overlap: conflicts.Rename,
	Audit: logged("rename", "renamed", "{guest}[ to {new_name}]", opinfo.Forwarded),
}, func(c *call, q *console.RenameRequest, g *console.Guest) (action, error) {
	sent, err := c.Sites.CheckRename(&c.before)
	if err := cmp.Or(err, c.Register.CheckRename(c.before, q.NewName), c.Catalog.CheckRename(c.name, q.NewName)); err != nil {
		return nil, err
	}
	planned := c.Backups.State(&c.before).Plan != nil
	if planned {
		c.warn("the next backup is a full one; the existing ones keep their file names, and expire under the plan")
	}
	if sent {
		c.warn(fmt.Sprintf("the recovery site knows the guest as %s until it has received a full copy of %s", c.name, q.NewName))
	}
	return func() error {
		if err := c.Register.Rename(c.ctx, c.before, q.NewName, guestReferences, q.Operator); err != nil {
			return err
		}
		c.name = q.NewName
		attemptOf(c.r).renamed = q.NewName
		if a, exists := c.d.Node().Guest(c.name); exists && sent && planned {
			if err := c.Backups.RunPlan(c.ctx, &a, q.Operator); err != nil {
				c.warn(fmt.Sprintf("the backup for that copy could not be requested (%v): run `pollux backup plan run %s`", err, textfmt.Shell(c.name)))
			}
		}
		return nil
	}, nil
})
