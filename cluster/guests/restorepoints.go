package guests

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/pollux-ha/pollux/cluster/backup/backupplan"
	"github.com/pollux-ha/pollux/cluster/backup/diskjobs"
	"github.com/pollux-ha/pollux/cluster/backup/restorepoint"
	"github.com/pollux-ha/pollux/cluster/operations"
	"github.com/pollux-ha/pollux/cluster/raftstate"
	"github.com/pollux-ha/pollux/internal/errdefs"
	"github.com/pollux-ha/pollux/internal/textfmt"
)

// selectPoint sets the origin of a restore to the point that the operator means, and returns the hosts that can read
// it, the best first. a is the guest that gets the disks; zero if it is new.
func (r *Restores) selectPoint(ctx context.Context, p *Plan, w RestoreOptions, a raftstate.Assignment) ([]string, error) {
	points := r.catalog.List(w.From.Guest)
	if w.From.Directory != "" {
		var err error
		if points, err = r.pointsIn(ctx, p, w, a, points); err != nil {
			return nil, err
		}
	}
	if w.OtherGuest || a.Guest == "" && !slices.ContainsFunc(points, func(p restorepoint.Point) bool { return p.Status != restorepoint.OtherGuest }) {
		for i := range points {
			points[i] = points[i].WithStatus(r.p.reachable)
		}
	}
	for i, point := range points {
		if w.From.Salvage && point.Status == restorepoint.Damaged {
			point.Damage = ""
			points[i] = point.WithStatus(r.p.reachable)
		}
	}
	_, exists := r.p.Node.Guest(w.From.Guest)
	request := restorepoint.Request{ID: w.From.Point, Directory: w.From.Directory, Number: w.From.Backup, At: w.At, Host: w.Host, UnknownOwner: !exists}
	point, warnings, err := request.Select(points)
	if err != nil {
		return nil, refuse(err)
	}
	if point.Status == restorepoint.OtherGuest && a.Guest != "" && r.catalog.Owner(a).Owns(point.UUID, point.Capture) {
		return nil, errdefs.Errorf("%s is of a copy of %s on another cluster: restore it as a new guest with --as, or over this one with --other-guest", point.Label(), a.Guest)
	}
	if point.Status == restorepoint.OtherGuest && a.Guest != "" && point.Guest != a.Guest { // checkOwner can't tell by a former name
		return nil, errdefs.Errorf("%s: restore it as a new guest with --as, or over this one with --other-guest", point.Problem())
	}
	if p.Warnings = append(p.Warnings, warnings...); w.From.Salvage {
		p.Warnings = append(p.Warnings, "damaged blocks are replaced with zeros: check the guest's file systems and databases before you use them")
	}
	if p.From = (diskjobs.Origin{Guest: w.From.Guest, Point: point.ID, Snapshot: point.Name, Salvage: w.From.Salvage}); point.Name == "" {
		p.From.Directory, p.From.Backup = point.Directory, point.Number
		if point.Guest != w.From.Guest {
			p.From.FormerName = point.Guest
		}
	}
	if w.Host != "" {
		return []string{w.Host}, nil
	}
	var hosts []string
	for _, h := range slices.Concat([]string{a.CurrentDisk.Host}, a.Spec.Hosts, w.Hosts, point.Hosts) {
		if slices.Contains(point.Hosts, h) && !slices.Contains(hosts, h) {
			hosts = append(hosts, h)
		}
	}
	return hosts, nil
}

// pointsIn asks the hosts for the points in a directory. For hosts that don't answer, the listed points stand in.
func (r *Restores) pointsIn(ctx context.Context, p *Plan, w RestoreOptions, a raftstate.Assignment, listed []restorepoint.Point) ([]restorepoint.Point, error) {
	o, hosts := w.Request, NewRegistry(r.p).hosts()
	if o.Kind, o.List = diskjobs.Inspect, true; w.Host != "" {
		hosts = []string{w.Host}
	}
	points := slices.DeleteFunc(listed, func(p restorepoint.Point) bool { return !p.In(w.From.Directory) || p.Name != "" })
	var failures []string
	for _, answer := range r.ask(ctx, o, hosts...) {
		if answer.err != nil {
			if failures = append(failures, answer.failure()); a.Guest == "" || slices.Contains(a.Spec.Hosts, answer.host) {
				p.Elsewhere = append(p.Elsewhere, answer.failure())
			}
			continue
		}
		scan := restorepoint.Scan{Host: answer.host, Directory: w.From.Directory, Found: answer.Points, Adopt: func(restorepoint.Point) bool { return true }}
		points = scan.Apply(points, time.Now())
	}
	if len(points) == 0 {
		none := fmt.Sprintf("there is no backup of %s in %s", w.From.Guest, textfmt.Shell(w.From.Directory))
		return nil, refuse(errors.New(strings.Join(append([]string{none}, failures...), "; ")))
	}
	return r.catalog.Evaluate(w.From.Guest, points), nil
}

// Import has all hosts add the backups in a directory to the restore points of a guest, which need not exist.
// The warnings name hosts that can't read the directory.
func (r *Restores) Import(ctx context.Context, guest, dir, operator string, dryRun bool) (warnings []string, err error) {
	o := diskjobs.Request{Kind: diskjobs.Import, Guest: guest, From: diskjobs.Origin{Guest: guest, Directory: dir}, Operator: operations.Name(operator)}
	if err := backupplan.CheckTarget(dir); err != nil {
		return nil, refuse(err)
	}
	if err := o.Check(); err != nil {
		return nil, err
	}
	if dryRun {
		o.Kind, o.List = diskjobs.Inspect, true
	} else if err := r.p.Log.Record(ctx, operator, guest, o.Kind, map[string]any{"path": dir}); err != nil {
		return nil, err
	}
	answers := r.ask(ctx, o, NewRegistry(r.p).hosts()...)
	for _, answer := range answers {
		if answer.err != nil {
			warnings = append(warnings, answer.failure())
		} else if err := r.p.Node.WaitApplied(ctx, answer.Index); err != nil {
			return nil, errdefs.Behind(err)
		}
	}
	if len(warnings) == len(answers) {
		return nil, refuse(errors.New(strings.Join(warnings, "; ")))
	}
	return warnings, nil
}
