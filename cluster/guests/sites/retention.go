package sites

import (
	"context"
	"path/filepath"
	"slices"
	"time"

	"github.com/pollux-ha/pollux/audit"
	"github.com/pollux-ha/pollux/cluster/host/backups"
	"github.com/pollux-ha/pollux/cluster/judge/backupplan"
	"github.com/pollux-ha/pollux/cluster/judge/restorepoint"
	"github.com/pollux-ha/pollux/cluster/judge/site"
	"github.com/pollux-ha/pollux/cluster/pact/board"
)

const (
	// recentVerification is how old a verification may be to count before a deletion. The newest good series is always read again.
	recentVerification = 24 * time.Hour
	// pruneRetry is the pause after a failure, because each attempt reads data.
	pruneRetry = time.Hour
)

// Calendar returns the long-term retention of a site's copies, even if the site has been removed.
func (s *Sites) Calendar(name string) backupplan.Calendar {
	if t, _ := s.Find(name); t.From != nil {
		return t.From.Calendar
	}
	c, _ := board.Read[backupplan.Calendar](s.p.Node.Document(site.RetentionKind, name)) // zero if there is none
	return c
}

// saveCalendar is called before a site is removed.
func (s *Sites) saveCalendar(ctx context.Context, t *site.Site) error {
	old := s.p.Node.Document(site.RetentionKind, t.Name)
	if t.From == nil || old.Version == 0 && t.From.Calendar == (backupplan.Calendar{}) {
		return nil
	}
	return s.p.Node.Post(ctx, old, t.From.Calendar, "")
}

// pruneDue applies the retention to the guests whose copies were published since the last call. Copies keep arriving meanwhile.
func (s *Sites) pruneDue(ctx context.Context, t *site.Site, failed map[string]time.Time) {
	if t.Secret == "" || !t.TakenOver.IsZero() { // somebody may need to go back
		return
	}
	d := s.depot(t.Name)
	for key := range d.unpruned.Range {
		guest := key.(string)
		if d.unpruned.Delete(guest); time.Since(failed[guest]) < pruneRetry {
			continue
		}
		if err := s.inFolders(t, guest, func(f backups.Folders) error { return s.prune(ctx, t, f) }); err != nil && ctx.Err() == nil {
			failed[guest] = time.Now()
			s.note(t, guest, "undeleted", map[string]any{"error": err.Error()})
		}
	}
}

// prune deletes a guest's expired series after reading back those that remain.
func (s *Sites) prune(ctx context.Context, t *site.Site, f backups.Folders) error {
	copies, err := f.Copies(ctx, nil)
	doomed := expired(t, copies)
	if err != nil || len(doomed) == 0 {
		return err
	}
	defer s.p.Catalog.Refresh(f.Owner.Guest)
	for len(doomed) > 0 {
		maxAge := map[string]time.Duration{}
		for series := range t.From.Pinned(copies) { // years of copies are not read again for each deletion
			maxAge[series] = restorepoint.VerifyInterval
		}
		for _, c := range copies {
			if _, pinned := maxAge[c.Folder]; !pinned && !slices.Contains(doomed, c.Folder) {
				maxAge[c.Folder] = recentVerification
			}
		}
		newest, _ := site.Select(copies, time.Time{})
		maxAge[newest.Folder] = 0
		if copies, err = f.Copies(ctx, maxAge); err != nil {
			return err
		}
		// Damage can make an expired series necessary again. That one has to be read, too.
		still := intersect(doomed, expired(t, copies))
		if len(still) == len(doomed) {
			return s.removeSeries(ctx, t, f, doomed)
		}
		doomed = still
	}
	return nil
}

// removeSeries deletes series, except those that have received a copy in the meantime. If the depot is busy, the next sweep does it.
func (s *Sites) removeSeries(ctx context.Context, t *site.Site, f backups.Folders, doomed []string) error {
	d, guest := s.depot(t.Name), f.Owner.Guest
	if !d.enter(ctx) {
		return nil
	}
	defer d.leave()
	copies, err := f.Copies(ctx, nil)
	if _, inspecting := d.inspections.Load(guest); err != nil || inspecting {
		return err
	}
	pinned := t.From.Pinned(copies)
	for _, series := range intersect(doomed, expired(t, copies)) {
		if !s.stands(t) {
			break
		}
		path := filepath.Join(directory(t), guest, series)
		detail := map[string]any{"site": t.Name, "outcome": "deleting", "path": path}
		if pinned[series] > 0 {
			detail["after"] = pinned[series]
		}
		if err := s.p.Events.Record(ctx, audit.Event{Kind: audit.SiteCopy, Guest: guest, Actor: "daemon", Detail: detail}); err != nil {
			return err
		}
		if err := s.p.Catalog.Delete(ctx, guest, path, pinned[series], func() error { return f.RemoveAfter(series, pinned[series]) }); err != nil {
			return err
		}
	}
	return nil
}

// expired returns the series to delete, or to shorten to what the calendar keeps.
func expired(t *site.Site, copies []site.Arrival) []string {
	pinned := t.From.Pinned(copies)
	return slices.DeleteFunc(site.Expired(copies, time.Duration(t.From.KeepSeconds)*time.Second, time.Now()), func(series string) bool {
		return !slices.ContainsFunc(copies, func(c site.Arrival) bool { return c.Folder == series && c.Number > pinned[series] })
	})
}

func intersect(a, b []string) []string {
	return slices.DeleteFunc(slices.Clone(a), func(name string) bool { return !slices.Contains(b, name) })
}
