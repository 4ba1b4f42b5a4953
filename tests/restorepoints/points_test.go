package restorepoints

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"path/filepath"
	"slices"

	"github.com/pollux-ha/pollux/cluster/backup/restorepoint"
	"github.com/pollux-ha/pollux/console"
)

// point is a restore point with what it held when it was first listed.
type point struct {
	console.RestorePoint
	content
	deleted bool // its deletion was requested
	locked  bool // for lockSeconds
}

func planned(p console.RestorePoint) bool { return filepath.Base(filepath.Dir(p.Directory)) == "plan" }

func (r *run) listGood(ctx context.Context) ([]console.RestorePoint, error) {
	list, err := r.api(members[r.number%len(members)]).RestorePoints(ctx, guest)
	if err != nil {
		return nil, err
	}
	return slices.DeleteFunc(list.Points, func(p console.RestorePoint) bool {
		if p.Status == restorepoint.Damaged {
			r.t.Fatalf("%s is listed as damaged: %s", p.Label(), p.Damage)
		}
		return p.Status != restorepoint.Good || p.Deleting()
	}), nil
}

// diskNames returns the names of a point's disks in their order. They have gaps where disks were removed.
func diskNames(p console.RestorePoint) []string {
	return slices.SortedFunc(maps.Keys(p.Hardware.DiskBytes), func(a, b string) int { return cmp.Or(len(a)-len(b), cmp.Compare(a, b)) })
}

// verify compares a point with the model. It returns an error only if the images can't be read: retention may have just deleted them.
func (r *run) verify(p console.RestorePoint) error {
	got, err := r.readPoint(p)
	if err != nil {
		return fmt.Errorf("%s is listed as good: %w", p.Label(), err)
	}
	r.reads++
	err = r.model.check(got, p.Time, p.Kind == restorepoint.Undo)
	for i, size := range got.sizes {
		if listed := p.Hardware.DiskBytes[diskNames(p)[i]]; listed != size {
			err = errors.Join(err, fmt.Errorf("disk %d has %d bytes, not %d", i, size, listed))
		}
	}
	if first := r.known[p.ID]; first == nil {
		r.logf("  %s holds %v as of %s", p.Label(), got, p.Time.Local().Format(clock))
		r.known[p.ID] = &point{RestorePoint: p, content: got}
	} else if first.state != got.state || !slices.Equal(first.sizes, got.sizes) {
		err = errors.Join(err, fmt.Errorf("it changed from %v to %v", first.content, got))
	}
	if err != nil {
		r.t.Fatalf("%s is listed as good: %v", p.Label(), err)
	}
	r.known[p.ID].RestorePoint = p
	return nil
}

func (r *run) reread(p *point) {
	r.eventually(func(context.Context) error {
		err := r.verify(p.RestorePoint)
		if err != nil {
			r.checkList(nil)
		}
		if slices.Contains(r.points, p) {
			return err
		}
		return nil
	})
}

// checkList verifies the points that are new or have moved, and waits until all are listed that must be.
func (r *run) checkList(captures []*call) {
	r.eventually(func(ctx context.Context) error {
		list, err := r.listGood(ctx)
		if err != nil {
			return err
		}
		var good []*point
		for _, p := range list {
			if old := r.known[p.ID]; old == nil || old.Directory != p.Directory || !old.Time.Equal(p.Time) {
				if err := r.verify(p); err != nil {
					return err
				}
			}
			good = append(good, r.known[p.ID])
		}
		if err := errors.Join(checkListed(captures, list), checkKept(r.points, good)); err != nil {
			return err
		}
		r.points = good
		return nil
	})
}

// checkListed finds a separate point for each successful backup or snapshot.
func checkListed(captures []*call, list []console.RestorePoint) error {
	slices.SortFunc(captures, func(a, b *call) int { return b.began.Compare(a.began) })
	for _, c := range captures {
		i := slices.IndexFunc(list, func(p console.RestorePoint) bool { return c.made(p) && !p.Time.Before(c.began) })
		if i < 0 {
			return fmt.Errorf("%s succeeded, but has no good point dated %s or later", c.name, c.began.Format(clock))
		}
		list = slices.Delete(list, i, i+1)
	}
	return nil
}

// checkKept allows a point to disappear only on request, by retention, or if it is an undo point.
func checkKept(before, now []*point) error {
	for _, p := range before {
		if p.deleted || p.Kind == restorepoint.Undo || slices.Contains(now, p) {
			continue
		}
		newer := filter(now, func(q *point) bool { return planned(q.RestorePoint) && q.Time.After(p.Time) })
		if !planned(p.RestorePoint) || len(newer) < planKeep {
			return fmt.Errorf("%s is no longer listed as good", p.Label())
		}
	}
	return nil
}

func filter[T any](all []T, keep func(T) bool) []T {
	return slices.DeleteFunc(slices.Clone(all), func(v T) bool { return !keep(v) })
}
