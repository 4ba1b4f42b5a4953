package sitesync

import (
	"context"
	"errors"
	"fmt"
	"reflect"
	"slices"
	"strings"

	"github.com/pollux-ha/pollux/cluster/operations/conflicts"
	"github.com/pollux-ha/pollux/cluster/raftstate"
	"github.com/pollux-ha/pollux/cluster/site"
	"github.com/pollux-ha/pollux/internal/textfmt"
)

// isParked reports whether a guest stayed here, blocked, when it went to the site that a receiving link comes from. An
// empty uuid matches any guest.
func (s *Sites) isParked(from *site.Site, a *raftstate.Assignment, uuid string) bool {
	to, linked := s.opposite(from)
	if !linked || uuid != "" && !strings.EqualFold(uuid, s.deps.Catalog.Owner(*a).UUID) {
		return false
	}
	return s.record(&to, a.Guest).TakenOver && s.covers(&to, a) && s.record(from, a.Guest).Taken.IsZero()
}

// Parked reports whether a site failover may replace the disks of an existing guest, and whether it must save them.
func (s *Sites) Parked(from *site.Site, a *raftstate.Assignment) (parked, unsaved bool) {
	to, _ := s.opposite(from)
	r := s.record(&to, a.Guest)
	return s.isParked(from, a, ""), !r.IsKept(a)
}

// prepareParked readies a guest that stayed here after it went to a site, for its return from there: it ends a start
// that is blocked, saves what the guest had written but not sent, and adopts changes of its hardware. It returns what is
// still in progress, or "".
func (s *Sites) prepareParked(ctx context.Context, t *site.Site, guest string) (waiting string, err error) {
	a, exists := s.deps.Node.Guest(guest)
	to, linked := s.opposite(t)
	operator := s.operator()
	// In this order, a guest that has just arrived is not mistaken for one whose start is blocked.
	if !exists || !linked || operator == nil || s.record(t, guest).Arriving != nil || !s.isParked(t, &a, "") {
		return "", nil
	}
	if s.move(&to).Active() {
		return "its move from there is being finished", nil
	}
	r := s.record(&to, guest)
	name := fmt.Sprintf("unsent-%s-%d", t.Follows.UTC().Format("20060102"), a.Term-a.CopyTerms)
	_, busy := s.deps.DiskJobs.Running(guest)
	switch {
	case slices.ContainsFunc(a.ProcessIDs(), func(p raftstate.ProcessID) bool { return !a.IsGone(p) }):
		return "", fmt.Errorf("it runs at both sites: stop it on %s with `pollux guest stop %s`, which gives up what it writes there", a.Primary.Host, textfmt.Shell(guest))
	case a.Desired != raftstate.DesiredStopped:
		return "its blocked start is being cancelled", operator.Stop(ctx, guest, "site "+t.Name)
	case a.Runs():
		return "its blocked start is being cancelled", nil
	case r.IsKept(&a):
		return s.adoptHardware(ctx, t, a, operator)
	case s.hasSnapshot(guest, name):
		return "its snapshot is being recorded", s.update(ctx, &to, guest, func(r *site.Record) { r.Kept = &a.Term })
	case !busy:
		err = operator.Snapshot(ctx, guest, name, "what the guest had written here before its site failover", "site "+t.Name)
	}
	if err != nil && !errors.As(err, new(conflicts.InProgressError)) { // such as that snapshot, on its other host
		return "", fmt.Errorf("what it wrote there before the site failover can't be saved: %w", err)
	}
	return "what it wrote there before the site failover is being saved", nil
}

const hardwareChanged = "its hardware has just been changed"

// catchUpHardware does at once what tend would do within seconds. A failure shows in the plan of the restore.
func (s *Sites) catchUpHardware(ctx context.Context, t *site.Site, guest string) {
	const maxChanges = 3
	for range maxChanges {
		if waiting, _ := s.prepareParked(ctx, t, guest); waiting != hardwareChanged {
			return
		}
	}
}

// adoptHardware makes one change to a parked guest whose disks hold nothing that is not also elsewhere.
func (s *Sites) adoptHardware(ctx context.Context, t *site.Site, a raftstate.Assignment, operator Operator) (waiting string, err error) {
	g, err := s.deps.Standbys.Guest(t.Name, a.Guest)
	if err != nil {
		return "", err
	}
	p, exists := g.Point()
	if !exists || !s.isParked(t, &a, p.Description.UUID) {
		return "", nil
	}
	h, err := t.From.NextHardware(a.Next(), p.Description.Spec, s.hasStorage)
	if err != nil || h.IsZero() {
		return "", err
	}
	d := s.receiver(t.Name)
	d.adopting.Lock()
	defer d.adopting.Unlock()
	if now, _ := s.deps.Node.Guest(a.Guest); !reflect.DeepEqual(now.Spec, a.Spec) {
		return hardwareChanged, nil
	}
	if err := operator.SetHardware(ctx, a.Guest, h, "site "+t.Name); err != nil {
		return "", fmt.Errorf("the stopped guest can't get the hardware that it has where it runs: %w", err)
	}
	d.recheck.Store(true)
	to, _ := s.opposite(t)
	a, _ = s.deps.Node.Guest(a.Guest)
	return hardwareChanged, s.update(ctx, &to, a.Guest, func(r *site.Record) { r.Kept = &a.Term })
}

func (s *Sites) hasStorage(name string) bool { return s.deps.Config.Storage[name] != "" }

func (s *Sites) hasSnapshot(guest, name string) bool {
	for _, p := range s.deps.Catalog.List(guest) {
		if p.Name == name && p.Damage == "" && p.MissingSince.IsZero() {
			return true
		}
	}
	return false
}
