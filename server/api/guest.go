package api

import (
	"errors"
	"fmt"
	"net/http"

	"go.uber.org/zap"

	"github.com/pollux-ha/pollux/audit/opinfo"
	"github.com/pollux-ha/pollux/cluster/availability"
	"github.com/pollux-ha/pollux/cluster/operations/conflicts"
	"github.com/pollux-ha/pollux/cluster/placement/admission"
	"github.com/pollux-ha/pollux/cluster/raftstate"
	"github.com/pollux-ha/pollux/console"
	"github.com/pollux-ha/pollux/internal/errdefs"
	"github.com/pollux-ha/pollux/internal/textfmt"
)

var CreateGuest = declare(Declaration{
	Name: "create", Route: "POST /api/v1/guests", Summary: "Create a guest",
	Roles: admins,
	Audit: logged("create", "created", "{guest}[ on {hosts}]", 0),
}, func(c *call, q *console.CreateRequest, g *console.Guest) (action, error) {
	objective := availability.Objective{UnprotectedMaxSeconds: q.UnprotectedMaxSeconds}
	if objective.UnprotectedMaxSeconds != 0 {
		if err := invalid(errdefs.At("unprotected_max_seconds", objective.Check())); err != nil {
			return nil, err
		}
	}
	q.Spec.UserFiles = false // derived from the caller, not taken from the request
	q.Spec = q.Spec.StoredVLANs()
	q.Spec.Mode = q.Spec.Mode.Stored()
	q.Spec.OnPoweroff = q.Spec.OnPoweroff.Stored()
	if q.Pool != nil {
		c.unlock = c.d.Placer().Choosing()
	}
	a, warnings, err := c.checkPlaced(c.r, q)
	if err != nil {
		return nil, err
	}
	c.warn(warnings...)
	*g = c.planned(a)
	g.Pool = q.Pool
	return func() error {
		if err := c.Register.Create(c.ctx, q.Name, q.Spec, q.Start, q.Operator); err != nil {
			return err
		}
		if err := c.pool(c.r, q); err != nil {
			return err
		}
		// Even without an objective: a former guest of that name may have left one.
		if err := c.postObjective(c.ctx, q.Name, objective, q.Operator); err != nil {
			return fmt.Errorf("the guest was created without its objective; set it with `pollux guest objective %s TIME`: %w", textfmt.Shell(q.Name), err)
		}
		c.response, err = c.guestFromReports(c.d.Reports().Around(c.ctx, a, reportTimeout), q.Name) // no other host has anything of a new guest
		return err
	}, c.Register.CheckCommit(c.ctx, q.Name, q.Spec, q.Start)
})

var DeleteGuest = declare(Declaration{
	Name: "delete", Route: "DELETE /api/v1/guests/{name}", Summary: "Delete a stopped guest; its disks are moved aside",
	Roles: admins, Confirm: "deleting a guest", Overlap: conflicts.Delete,
	Audit: logged("delete", "deleted", "{guest}", opinfo.Exception),
}, func(c *call, q *console.DeleteRequest, g *console.Guest) (action, error) {
	_, err := c.Register.CheckDelete(c.name)
	if err == nil {
		err = c.Catalog.CheckSnapshots(c.name, "", "") // they would lose their memory and their listing
	}
	*g = c.planned(c.before)
	return func() error {
		if err := c.Register.Delete(c.ctx, c.name, q.Operator); err != nil {
			return err
		}
		err := errors.Join(c.Backups.Forget(c.ctx, c.name), c.Register.DeleteLabels(c.ctx, c.name), c.d.Placer().Forget(c.ctx, c.name),
			c.Snapshots.Forget(c.ctx, c.name), c.postObjective(c.ctx, c.name, availability.Objective{}, q.Operator))
		if err != nil {
			c.log.Info("documents of a deleted guest remain, without effect", zap.String("guest", c.name), zap.Error(err))
		}
		return nil
	}, err
})

// checkNew validates a new guest and completes its spec. a is the assignment that it would have. Boot files that a user
// named for the original still count as user-named in a copy.
func (s *Server) checkNew(r *http.Request, name string, spec *raftstate.Spec, start bool) (a raftstate.Assignment, warnings []string, err error) {
	if err := s.d.Guests().Register.CheckCreate(name, *spec); err != nil {
		if errors.Is(err, errdefs.ErrRefused) {
			return a, nil, invalid(err)
		}
		return a, nil, err
	}
	if err := s.d.Node().CheckCommand(raftstate.Command{Mode: spec.Mode, MirrorAfterMS: spec.MirrorAfterMS}); err != nil {
		return a, nil, err // before a restore or clone copies any disks
	}
	if err := s.d.Node().CheckLevel(spec.Level()); err != nil {
		return a, nil, err
	}
	byUser := isAPIUser(r)
	spec.UserFiles = (byUser || spec.UserFiles) && admission.HasBootFiles(*spec)
	spec.CDROM = spec.CDROM.ChosenBy(byUser)
	if err := s.d.Guests().Hosts.CheckBootFiles(r.Context(), name, *spec); err != nil {
		return a, nil, err
	}
	if err := s.d.Guests().Hosts.CheckMedium(r.Context(), name, *spec); err != nil {
		return a, nil, err
	}
	if err := s.d.Guests().Hosts.CheckDevices(r.Context(), name, *spec); err != nil {
		return a, nil, err
	}
	if err := s.chooseCPU(spec); err != nil {
		return a, nil, err
	}
	a = raftstate.Assignment{Guest: name, Mode: raftstate.Stopped, Desired: raftstate.DesiredStopped, Spec: *spec, CurrentDisk: raftstate.DiskCopy{Host: spec.Hosts[0]}}
	warnings, err = s.d.Guests().Hosts.CheckFit(r.Context(), a, start)
	return a, append(warnings, modeWarnings(*spec)...), err
}

// planned returns a guest as it would be after a dry run, or as it was before its deletion.
func (s *Server) planned(a raftstate.Assignment) console.Guest {
	g := s.d.ViewGuest(a, nil)
	return asGuest(&g)
}
