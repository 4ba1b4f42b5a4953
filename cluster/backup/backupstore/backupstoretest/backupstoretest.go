// Package backupstoretest makes encrypted backups of raw files.
package backupstoretest

import (
	"fmt"
	"os"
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

// Add backs up files as disk0, disk1 and so on.
func (c Chain) Add(t testing.TB, files ...string) restorepoint.Point {
	var names []string
	for i := range files {
		names = append(names, fmt.Sprint("ehr-disk", i))
	}
	dir := Must(fsproxy.OpenLocal(c.Dir))
	set := Must(backupstore.Begin(dir, names))
	defer set.Close()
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
