package backupstore

import (
	"context"
	"errors"
	"io/fs"
	"maps"
	"slices"
	"strings"

	"github.com/pollux-ha/pollux/cluster/backup/backupplan"
	"github.com/pollux-ha/pollux/internal/names"
	"github.com/pollux-ha/pollux/storage/encryption"
	"github.com/pollux-ha/pollux/storage/fsproxy"
)

// Guests lists the guests that have backups in a directory or in its series folders. If none of a guest's latest
// backups can be read, only its name is known.
func Guests(ctx context.Context, dir fsproxy.Dir, keys encryption.Keys) ([]backupplan.StoredGuest, error) {
	entries, err := fs.ReadDir(dir.FS(), ".")
	if err != nil {
		return nil, cause(err)
	}
	folders, all := []string{"."}, map[string]backupplan.StoredGuest{}
	for _, e := range entries {
		if e.IsDir() && strings.Contains(e.Name()[1:], ".") && !strings.HasSuffix(e.Name(), packsSuffix) {
			folders = append(folders, e.Name())
		}
	}
	for _, name := range folders {
		folder, err := dir.OpenRoot(name)
		if err == nil {
			err = addGuests(all, folder, name, keys)
			folder.Close()
		}
		if err != nil && !errors.Is(err, fs.ErrNotExist) && !errors.Is(err, fs.ErrPermission) || ctx.Err() != nil {
			return nil, errors.Join(cause(err), ctx.Err())
		}
	}
	return slices.Collect(maps.Values(all)), nil
}

func addGuests(all map[string]backupplan.StoredGuest, dir fsproxy.Dir, folder string, keys encryption.Keys) error {
	files, err := list(dir)
	if err != nil {
		return err
	}
	newest := map[string]found{}
	for _, f := range files {
		guest := f.series[:max(0, strings.LastIndexByte(f.series, '-'))]
		owned := names.Guest(guest) == nil && Folders{Owner: Owner{Guest: guest}}.owns(f.series)
		if owned && (folder == "." || strings.HasPrefix(folder, guest+".")) && f.number > newest[guest].number {
			newest[guest] = f
		}
	}
	for guest, f := range newest {
		g := backupplan.StoredGuest{Name: guest}
		if i, err := openImage(dir, f.name, keys); err == nil {
			i.file.Close()
			d := i.description()
			g.Time, g.StartAfter, g.Stopped, g.UUID, g.FormerNames = d.Time, d.Spec.StartAfter, d.Stopped, d.UUID, d.FormerNames
			for _, bytes := range d.Spec.DiskBytes() {
				g.DiskBytes += int64(bytes)
			}
			if d.Settings.Objective != nil {
				g.UnprotectedMaxSeconds = d.Settings.Objective.UnprotectedMaxSeconds
			}
		}
		if !g.Time.Before(all[guest].Time) {
			all[guest] = g
		}
	}
	return dir.Err()
}
