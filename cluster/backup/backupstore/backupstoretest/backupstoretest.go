// Package backupstoretest makes encrypted backups of raw files.
package backupstoretest

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"sort"
	"testing"

	"github.com/pollux-ha/pollux/cluster/backup/backupstore"
	"github.com/pollux-ha/pollux/cluster/backup/restorepoint"
	"github.com/pollux-ha/pollux/storage/encryption"
	"github.com/pollux-ha/pollux/storage/fsproxy"
)

// Chain has the backups of a guest named ehr.
type Chain struct {
	Dir, KeysDir string
	Keys         encryption.Keys
}

// Must returns v, and panics on an error.
func Must[T any](v T, err error) T {
	Check(err)
	return v
}

// Check panics on an error.
func Check(err error) {
	if err != nil {
		panic(err)
	}
}

// New makes an empty chain and its key.
func New(t testing.TB) Chain {
	c := Chain{Dir: t.TempDir(), KeysDir: t.TempDir()}
	Check(os.WriteFile(c.KeysDir+"/only.key", []byte(encryption.NewKey()), 0o600))
	c.Keys = encryption.ReadDir(c.KeysDir)
	c.Keys.Current = c.Keys.Public()[0]
	return c
}

// Pack returns the path of a pack that a backup has added to a series, such as ehr-disk0.
func Pack(t testing.TB, dir, series string, number int) string {
	t.Helper()
	packs := Must(filepath.Glob(fmt.Sprintf("%s/%s.packs/%d-*", dir, series, number)))
	if len(packs) == 0 {
		t.Fatalf("backup %d of %s in %s has no pack", number, series, dir)
	}
	return packs[0]
}

// Damage destroys the first cluster in that pack.
func Damage(t testing.TB, dir, series string, number int) {
	t.Helper()
	f := Must(os.OpenFile(Pack(t, dir, series, number), os.O_WRONLY, 0))
	defer f.Close()
	Must(f.WriteAt([]byte("rot"), 0))
}

// DamageAt damages only the cluster of the newest backup of disk0 that holds an offset. The next one must have data.
func (c Chain) DamageAt(t testing.TB, offset int64) {
	t.Helper()
	indexes := Must(filepath.Glob(c.Dir + "/ehr-disk0.*.index.age"))
	fails := func(offset int64) bool {
		disk := Must(backupstore.Open(indexes[len(indexes)-1], c.Keys))
		defer disk.Close()
		_, err := disk.ReadAt(make([]byte, 1), offset)
		return err != nil
	}
	for _, name := range Must(filepath.Glob(c.Dir + "/ehr-disk0.packs/*")) {
		intact := Must(os.ReadFile(name))
		invert := func(from, end int) {
			b := slices.Clone(intact)
			for i := from; i < end; i++ {
				b[i] = ^b[i]
			}
			Check(os.WriteFile(name, b, 0o600))
		}
		first := sort.Search(len(intact), func(i int) bool { invert(0, i+1); return fails(offset) })
		if invert(first, min(first+1, len(intact))); fails(offset) && !fails(offset+backupstore.ClusterBytes) {
			return
		}
		invert(0, 0)
	}
	t.Fatalf("no pack has the cluster at %d", offset)
}

// Add backs up files as disk0, disk1 and so on.
func (c Chain) Add(t testing.TB, files ...string) restorepoint.Point {
	var names []string
	for i := range files {
		names = append(names, fmt.Sprint("ehr-disk", i))
	}
	dir := Must(fsproxy.OpenLocal(c.Dir))
	set := Must(backupstore.Begin(dir, names))
	defer set.Close()
	set.Pack(0)
	Check(set.UseKeys(func() encryption.Keys { return c.Keys }))
	Check(set.Describe(backupstore.Description{}))
	for i, name := range files {
		f := Must(os.Open(name))
		defer f.Close()
		Check(f.Sync())
		Check(set.Take(t.Context(), i, backupstore.Raw{File: f, Bytes: Must(f.Stat()).Size()}, func(int64) {}))
	}
	points := Must(backupstore.Scan(t.Context(), dir, c.Dir, "ehr", c.Keys))
	return points[len(points)-1]
}
