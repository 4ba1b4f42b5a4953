package backupjobs

import (
	"context"
	"path/filepath"
	"slices"
	"time"

	"go.uber.org/zap"

	"github.com/pollux-ha/pollux/cluster/backup/backupplan"
	"github.com/pollux-ha/pollux/cluster/backup/backupstore"
	"github.com/pollux-ha/pollux/cluster/backup/catalog"
	"github.com/pollux-ha/pollux/cluster/backup/restorepoint"
	"github.com/pollux-ha/pollux/cluster/raftstate"
)

// Locations returns the directories in which this host may have backups: those of its guests' plans, and that of the
// last backup, which 0.3.0 may have made.
func (j *Jobs) Locations() (all []catalog.Location) {
	self := j.deps.Config.Name
	for _, name := range j.guests() {
		a, exists := j.deps.Node.Guest(name)
		if !exists {
			continue
		}
		s, _ := j.read(&a)
		madeHere := s.Last != nil && s.Last.Host == self && s.Last.Number > 0
		if s.Plan != nil && (madeHere || slices.Contains(a.Spec.Hosts, self)) {
			all = append(all, catalog.Location{Guest: name, Directory: s.Plan.Directory, Busy: s.Claim != nil || j.working(name)})
		}
		if madeHere && (s.Plan == nil || filepath.Dir(s.Last.Directory) != s.Plan.Directory) {
			all = append(all, catalog.Location{Guest: name, Directory: s.Last.Directory})
		}
	}
	return all
}

func (j *Jobs) working(guest string) bool {
	j.mu.Lock()
	defer j.mu.Unlock()
	return j.planned[guest] != nil
}

// OnDamage requests a backup if the damaged point is in the directory of its guest's plan. A missing point may
// return, so it is not recorded: see backupplan.State.WithCatalog.
func (j *Jobs) OnDamage(ctx context.Context, p restorepoint.Point) {
	a, exists := j.deps.Node.Guest(j.deps.Catalog.GuestOf(p))
	if !exists || p.Status == restorepoint.Missing || p.Kind != restorepoint.Backup || !j.deps.Catalog.Owner(a).Owns(p.UUID, p.Capture) {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, postTimeout)
	defer cancel()
	err := j.update(ctx, &a, func(s *backupplan.State) error {
		if s.Plan != nil && p.In(s.Plan.Directory) && !p.Suspect() {
			s.Renew(time.Now().UTC(), !p.Packed) // a packed backup replaces only the damaged data
		}
		return nil
	})
	if err != nil {
		j.deps.Log.Warn("record a damaged backup", zap.String("guest", p.Guest), zap.Error(err))
	}
}

// brokenFolders returns the folders in the plan's directory whose chain has missing or damaged backups, or whose newest
// packed backup is missing. Nothing is added to them, and their names are not reused, so that missing files can be put
// back. existing are the folders that the directory has.
func (t *attempt) brokenFolders(existing []backupstore.Folder) (names []string) {
	for _, p := range t.deps.Catalog.Backups(&t.guest) {
		name, missing := filepath.Base(p.Directory), !p.MissingSince.IsZero()
		broken := missing || p.Damage != "" && !p.Suspect()
		if p.Packed {
			broken = missing && !slices.ContainsFunc(existing, func(f backupstore.Folder) bool { return f.Name == name && f.Newest > p.Number })
		}
		if broken && filepath.Dir(p.Directory) == t.plan.Directory {
			names = append(names, name)
		}
	}
	return slices.Compact(names)
}

// StartNewSeries requests a backup under the guest's plan that can begin a series of site copies. It runs immediately at most once a day, and otherwise
// at the next scheduled time.
func (j *Jobs) StartNewSeries(ctx context.Context, a *raftstate.Assignment) error {
	ctx, cancel := context.WithTimeout(ctx, postTimeout)
	defer cancel()
	return j.update(ctx, a, func(s *backupplan.State) error { s.Renew(time.Now().UTC(), !j.packs()); return nil })
}
