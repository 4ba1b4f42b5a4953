package sitesync

import (
	"context"
	"errors"
	"path/filepath"
	"slices"
	"time"

	"github.com/pollux-ha/pollux/audit"
	"github.com/pollux-ha/pollux/cluster/backup/backupstore"
	"github.com/pollux-ha/pollux/cluster/backup/restorepoint"
	"github.com/pollux-ha/pollux/cluster/backup/retention"
	"github.com/pollux-ha/pollux/cluster/raftstate/docstore"
	"github.com/pollux-ha/pollux/cluster/site"
	"github.com/pollux-ha/pollux/storage/fsproxy"
)

const (
	// recentVerification is how old a verification may be to count before a deletion. The newest good series is always
	// read again.
	recentVerification = 24 * time.Hour
	// pruneRetry is the pause after a failure, because each attempt reads data.
	pruneRetry = time.Hour
)

// Retention returns how a site's copies are kept, even if the site has been removed.
func (s *Sites) Retention(name string) site.From {
	if t, _ := s.Find(name); t.From != nil {
		return *t.From
	}
	from, _ := docstore.Read[site.From](s.deps.Node.Document(site.RetentionKind, name)) // zero if there is none
	return from
}

// saveRetention is called before a site is removed.
func (s *Sites) saveRetention(ctx context.Context, t *site.Site) error {
	if t.From == nil || !t.Retains() {
		return nil
	}
	return s.deps.Node.Post(ctx, s.deps.Node.Document(site.RetentionKind, t.Name), t.From, "")
}

// pruneDue applies the retention to the guests whose copies were published since the last call. Copies keep arriving
// meanwhile.
func (s *Sites) pruneDue(ctx context.Context, t *site.Site, failed map[string]time.Time) {
	if t.Secret == "" || !t.TakenOver.IsZero() { // an operator may need an older copy
		return
	}
	d := s.receiver(t.Name)
	for key := range d.unpruned.Range {
		guest := key.(string)
		if d.unpruned.Delete(guest); time.Since(failed[guest]) < pruneRetry {
			continue
		}
		if err := s.inFolders(t, guest, func(f backupstore.Folders) error { return s.prune(ctx, t, f) }); err != nil && ctx.Err() == nil {
			failed[guest] = time.Now()
			s.note(t, guest, "undeleted", map[string]any{"error": err.Error()})
		}
	}
}

// prune deletes a guest's expired series after verifying those that remain.
func (s *Sites) prune(ctx context.Context, t *site.Site, f backupstore.Folders) error {
	copies, err := f.Copies(ctx, nil)
	doomed := s.deletable(t, f.Owner.Guest, copies)
	if err != nil || len(doomed) == 0 {
		return err
	}
	defer s.deps.Catalog.Refresh(f.Owner.Guest)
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
		still := intersect(doomed, s.deletable(t, f.Owner.Guest, copies))
		if len(still) == len(doomed) {
			s.deps.Catalog.Publish(ctx, f.Owner.Guest, filepath.Join(directory(t), f.Owner.Guest)) // what was just verified
			return s.removeSeries(ctx, t, f, doomed)
		}
		doomed = still
	}
	return nil
}

// removeSeries deletes series, except those that have received a copy in the meantime. If the receiver is busy, the
// next sweep does it.
func (s *Sites) removeSeries(ctx context.Context, t *site.Site, f backupstore.Folders, doomed []string) error {
	d, guest := s.receiver(t.Name), f.Owner.Guest
	if !d.lock(ctx) {
		return nil
	}
	defer d.unlock()
	copies, err := f.Copies(ctx, nil)
	if _, inspecting := d.inspections.Load(guest); err != nil || inspecting {
		return err
	}
	pinned := t.From.Pinned(copies)
	for _, series := range intersect(doomed, s.deletable(t, f.Owner.Guest, copies)) {
		if !s.isCurrent(t) {
			break
		}
		path := filepath.Join(directory(t), guest, series)
		detail := map[string]any{"site": t.Name, "outcome": "deleting", "path": path}
		if pinned[series] > 0 {
			detail["after"] = pinned[series]
		}
		err := s.deps.Catalog.Delete(ctx, deletion(t, guest, series, pinned[series], copies), func() error {
			if err := s.deps.Events.Record(ctx, audit.Event{Kind: audit.SiteCopy, Guest: guest, Actor: "daemon", Detail: detail}); err != nil {
				return err
			}
			return f.RemoveAfter(series, pinned[series])
		})
		if err != nil && !retention.Vetoed(err) && !errors.Is(err, fsproxy.ErrRetained) {
			return err
		}
	}
	return nil
}

func deletion(t *site.Site, guest, series string, after int, copies []site.Arrival) retention.Deletion {
	d := retention.Deletion{Guest: guest, Directory: filepath.Join(directory(t), guest, series), After: after}
	for _, c := range copies {
		if c.Folder == series && c.Damage == "" {
			d.Points++
		}
	}
	return d
}

// deletable returns the expired series that the gate does not block. A copy's age is capped at the one that the gate
// knows.
func (s *Sites) deletable(t *site.Site, guest string, copies []site.Arrival) []string {
	gate, now, pinned := s.deps.Catalog.Gate(guest), s.deps.Config.Now(), t.From.Pinned(copies)
	type slot struct {
		directory string
		number    int
	}
	arrived := map[slot]time.Time{}
	for _, p := range gate.Points {
		if age, known := gate.Age(p); known {
			arrived[slot{p.Directory, p.Number}] = now.Add(-age)
		}
	}
	aged := slices.Clone(copies)
	for i, c := range aged {
		at, listed := arrived[slot{filepath.Join(directory(t), guest, c.Folder), c.Number}]
		if !listed && len(arrived) > 0 && c.Damage == "" { // it has only just arrived
			at = now
		}
		if at.After(c.At) {
			aged[i].At = at
		}
	}
	return slices.DeleteFunc(expired(t, aged, pinned, now), func(series string) bool { return gate.Blocks(deletion(t, guest, series, pinned[series], copies)) })
}

// expired returns the series to delete, or to shorten to what the calendar keeps.
func expired(t *site.Site, copies []site.Arrival, pinned map[string]int, now time.Time) []string {
	return slices.DeleteFunc(site.Expired(copies, time.Duration(t.From.KeepSeconds)*time.Second, now), func(series string) bool {
		return !slices.ContainsFunc(copies, func(c site.Arrival) bool { return c.Folder == series && c.Number > pinned[series] })
	})
}

func intersect(a, b []string) []string {
	return slices.DeleteFunc(slices.Clone(a), func(name string) bool { return !slices.Contains(b, name) })
}
