package backupstore

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"slices"
	"strings"

	"github.com/pollux-ha/pollux/storage/fsproxy"
)

// RemovePoints deletes the indexes of packed backups in a folder. Collect frees their data.
func (f Folders) RemovePoints(name string, numbers []int) error {
	f = f.in(name)
	dir, _, err := f.open(name)
	if err != nil {
		return err
	}
	defer dir.Close()
	files, err := f.images(dir)
	if err != nil {
		return fmt.Errorf("%s: %w", name, cause(err))
	}
	slices.SortStableFunc(files, func(a, b found) int { return cmp.Compare(a.number, b.number) })
	for _, file := range files {
		if !IsIndexName(file.name) || !slices.Contains(numbers, file.number) {
			continue
		}
		if err := dir.Remove(file.name); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return fmt.Errorf("%s/%s: %w", name, file.name, cause(err))
		}
	}
	return nil
}

// Collect deletes the packs in a folder that no backup needs. Those that the storage still locks stay. It is safe
// during a backup, which builds on the newest index and numbers its packs above that.
func (f Folders) Collect(name string) error {
	f = f.in(name)
	dir, _, err := f.open(name)
	if err != nil {
		return err
	}
	defer dir.Close()
	if _, err := f.collect(dir, false); err != nil {
		return fmt.Errorf("%s: %w", name, cause(err))
	}
	return nil
}

// collect is Collect. With all, no backup is in progress. It reports whether locked packs remain.
func (f Folders) collect(dir fsproxy.Dir, all bool) (locked bool, err error) {
	entries, err := fs.ReadDir(dir.FS(), ".")
	if err != nil {
		return false, err
	}
	var series []string
	for _, e := range entries {
		if name, is := strings.CutSuffix(e.Name(), packsSuffix); is && e.IsDir() && f.owns(name) {
			series = append(series, name)
		}
	}
	if series == nil {
		return false, nil
	}
	// After a power failure, a deleted index must not return without its packs.
	if err := fsproxy.SyncDir(dir, "."); err != nil {
		return false, err
	}
	files, err := f.images(dir)
	if err != nil {
		return false, err
	}
	for _, name := range series {
		unused, err := f.unusedPacks(dir, name, files, all)
		if err != nil {
			return false, err
		}
		for _, file := range unused {
			switch err := dir.Remove(name + packsSuffix + "/" + file); {
			case errors.Is(err, fsproxy.ErrRetained):
				locked = true
			case err != nil && !errors.Is(err, fs.ErrNotExist):
				return false, fmt.Errorf("%s%s/%s: %w", name, packsSuffix, file, cause(err))
			}
		}
		if all {
			_ = dir.Remove(name + packsSuffix) // it stays if it has other files
		}
	}
	removeObsoleteResults(dir, files)
	return locked, nil
}

// unusedPacks returns the files of a series' packs that none of a folder's images needs.
func (f Folders) unusedPacks(dir fsproxy.Dir, series string, files []found, all bool) (unused []string, err error) {
	// Packs up to the number settled belong to no running backup. A backup names its indexes one by one, so another
	// disk's index only proves that the earlier backups have ended.
	needed, doubtful, settled := map[packID]bool{}, map[int]bool{}, 0
	for _, file := range files {
		if file.series != series || !IsIndexName(file.name) {
			settled = max(settled, file.number-1)
			continue
		}
		settled = max(settled, file.number)
		i, err := openImage(dir, file.name, f.Keys)
		if errors.Is(err, ErrDamaged) { // a good copy of the index may be put back
			doubtful[file.number] = true
			continue
		} else if err != nil {
			return nil, err
		}
		i.file.Close()
		for _, p := range i.index.slots {
			needed[p.packID] = true
		}
	}
	stored, err := listFiles(dir, series+packsSuffix)
	if err != nil {
		return nil, err
	}
	for name := range stored {
		p, is := parsePack(strings.TrimSuffix(name, partial))
		if is && !needed[p] && !doubtful[int(p.number)] && (all || int(p.number) <= settled) {
			unused = append(unused, name)
		}
	}
	marked, err := listFiles(dir, suspectDir(series))
	for name := range marked {
		if _, exists := stored[name]; !exists {
			_ = dir.Remove(suspectDir(series) + "/" + name) // it does no harm
		}
	}
	return unused, err
}

// removeObsoleteResults deletes the verification results of deleted indexes, where the storage allows it.
func removeObsoleteResults(dir fsproxy.Dir, files []found) {
	exists, newest := map[string]bool{}, 0
	for _, f := range files {
		exists[strings.TrimSuffix(f.name, encryptedSuffix)], newest = true, max(newest, f.number)
	}
	results, _ := listFiles(dir, verificationDir)
	for name := range results {
		end := strings.LastIndex(name, indexSuffix+".")
		if end < 0 {
			continue
		}
		if f, is := parseImageName(name[:end] + indexSuffix); is && f.number < newest && !exists[f.name] {
			_ = dir.Remove(verificationDir + "/" + name)
		}
	}
}
