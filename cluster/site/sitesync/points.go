package sitesync

import (
	"context"
	"path/filepath"

	"github.com/pollux-ha/pollux/cluster/backup/backupplan"
	"github.com/pollux-ha/pollux/cluster/backup/catalog"
	"github.com/pollux-ha/pollux/cluster/backup/restorepoint"
	"github.com/pollux-ha/pollux/cluster/site"
	"github.com/pollux-ha/pollux/internal/textfmt"
)

// Locations returns the directories in which this host stores copies. The catalog lists and verifies them.
func (s *Sites) Locations() (all []catalog.Location) {
	for _, t := range s.all() {
		if !s.receivesHere(&t) || !t.Retains() {
			continue
		}
		for _, guest := range s.recorded(&t) {
			all = append(all, catalog.Location{Guest: guest, Directory: filepath.Join(directory(&t), guest), Site: t.Name})
		}
	}
	return all
}

// OnDamage schedules a sweep, so that a damaged or lost copy stops counting as its guest's newest.
func (s *Sites) OnDamage(p restorepoint.Point) {
	if p.Kind == restorepoint.SiteCopy {
		s.receiver(p.Site).stale.Store(true)
	}
}

// listOffsite replaces a guest's restore points at a site.
func (s *Sites) listOffsite(ctx context.Context, t *site.Site, guest string, reported []restorepoint.Point) error {
	return s.deps.Catalog.Update(ctx, guest, func(listed []restorepoint.Point) []restorepoint.Point { return t.Mirror(guest, listed, reported) })
}

// mirror fetches the list of a guest's copies from the receiver, and reacts to damage in the current series.
func (l *client) mirror(ctx context.Context, guest string) error {
	answer, err := l.greet(ctx, Greeting{List: guest})
	if err != nil || !l.isCurrent(l.to) {
		return err
	}
	r := l.record(l.to, guest)
	damage, good := r.Damage(answer.Points)
	if damage != "" {
		if err := l.renew(ctx, guest, func(last *backupplan.Backup) bool { return last.At.Equal(r.Done) }); err != nil {
			return err
		}
	}
	if err := l.listOffsite(ctx, l.to, guest, answer.Points); err != nil {
		return err
	}
	return l.update(ctx, l.to, guest, func(now *site.Record) {
		if now.Listed = site.Version(answer.Points); damage != "" && now.Series == r.Series {
			now.Time, now.Error = good, textfmt.Short("a newer copy is damaged at the other site: "+damage, maxErrorLength)
		}
	})
}

// renew requests a new full series if the plan's last backup is affected by damage at the site, once for each such
// backup.
func (l *client) renew(ctx context.Context, guest string, affected func(last *backupplan.Backup) bool) error {
	a, exists := l.deps.Node.Guest(guest)
	last := l.deps.Backups.State(&a).Planned
	if !exists || last == nil || !affected(last) || last.At.Equal(l.record(l.to, guest).Renewed) {
		return nil
	}
	if err := l.update(ctx, l.to, guest, func(r *site.Record) { r.Base = nil }); err != nil {
		return err
	}
	if err := l.deps.Backups.StartNewSeries(ctx, &a); err != nil {
		return err
	}
	return l.update(ctx, l.to, guest, func(r *site.Record) { r.Renewed = last.At })
}
