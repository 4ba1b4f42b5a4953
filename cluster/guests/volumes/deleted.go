package volumes

import (
	"cmp"
	"context"
	"errors"
	"os"
	"slices"

	"github.com/pollux-ha/pollux/cluster/host/disks"
	"github.com/pollux-ha/pollux/cluster/hostinfo"
	"github.com/pollux-ha/pollux/internal/errdefs"
	"github.com/pollux-ha/pollux/internal/textfmt"
	"github.com/pollux-ha/pollux/storage/space"
)

// planPurgeDeleted finds what all deleted guests of one name have left on this host.
func (s *Service) planPurgeDeleted(ctx context.Context, r Request) (change hostinfo.StorageChange, apply func() error, err error) {
	if !r.DryRun {
		err = s.Catalog.CatchUp(ctx)
	}
	if err = cmp.Or(err, s.Catalog.CheckPurge(r.Guest, true)); err != nil {
		return change, nil, errdefs.Errorf("%w", err)
	}
	if err := s.AwaitSetAside(ctx, r.Guest); err != nil {
		return change, nil, err
	}
	found := slices.DeleteFunc(disks.Leftovers(s.Config), func(l disks.Leftover) bool { return l.Guest != r.Guest })
	if len(found) == 0 {
		return change, nil, errdefs.Errorf("%s has no files of a deleted guest %s: see `pollux storage --deleted`", s.Config.Name, textfmt.Shell(r.Guest))
	}
	for _, l := range found {
		folder := hostinfo.Volume{Path: l.Dir}
		for _, path := range l.Files() {
			if info, err := os.Stat(path); err == nil {
				folder.Bytes += space.Allocated(info)
				if info.ModTime().After(folder.Modified) {
					folder.Modified = info.ModTime().UTC()
				}
			}
		}
		change.Volumes, change.Count, change.Bytes = append(change.Volumes, folder), change.Count+1, change.Bytes+folder.Bytes
	}
	change.Guests = []string{r.Guest}
	return change, func() (err error) {
		defer s.Storage.Remeasure()
		for _, l := range found {
			err = errors.Join(err, l.Purge())
		}
		if err != nil {
			return errdefs.Errorf("not all files were deleted: %w", err)
		}
		return nil
	}, nil
}
