package backupstoretest

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"io/fs"
	"math/rand/v2"
	"slices"

	"github.com/pollux-ha/pollux/cluster/backup/backupstore"
	"github.com/pollux-ha/pollux/cluster/backup/restorepoint"
	"github.com/pollux-ha/pollux/storage/fsproxy"
)

const planFolder = "g.0001.2026-12-01"

var diskNames = []string{"disk0", "disk1", "vars"}

// diskAt returns a disk in one of four states. The second replaces most of the first. vars never changes.
func diskAt(state, disk int) []byte {
	data := make([]byte, 8*backupstore.ClusterBytes)
	for step, changed := range [][]int{{0, 1, 2, 3}, {0, 1, 2}, {0, 1}, {5}}[:state+1] {
		for _, n := range changed {
			if step == 0 || diskNames[disk] != "vars" {
				Must(rand.NewChaCha8([32]byte{byte(step), byte(disk), byte(n)}).Read(data[n*backupstore.ClusterBytes:][:4096]))
			}
		}
	}
	return data
}

func backUp(f backupstore.Folders, state int) error {
	dir, err := f.Dir.OpenRoot(planFolder)
	if err != nil {
		return err
	}
	set, err := backupstore.Begin(dir, []string{"g-disk0", "g-disk1", "g-vars"})
	if err != nil {
		return err
	}
	defer set.Close()
	set.Pack(0)
	err = set.Describe(backupstore.Description{})
	for disk := 0; disk < len(diskNames) && err == nil; disk++ {
		data := diskAt(state, disk)
		if err = cmp.Or(set.Resize(disk, int64(len(data))), set.WriteAt(disk, data, 0)); err == nil {
			_, err = set.Finish(disk)
		}
	}
	return err
}

func restores(f backupstore.Folders, number, state int) error {
	dir, err := f.Dir.OpenRoot(planFolder)
	if err != nil {
		return err
	}
	defer dir.Close()
	w, err := backupstore.OpenBackup(dir, "g", number, f.Keys)
	if err != nil {
		return err
	}
	defer w.Close()
	for disk, name := range diskNames {
		want := diskAt(state, disk)
		got := make([]byte, len(want))
		if _, err := w.Disks[name].ReadAt(got, 0); err != nil || !bytes.Equal(got, want) {
			return fmt.Errorf("%s of backup %d has other data: %w", name, w.Number, err)
		}
	}
	return nil
}

// BackUpAndPrune is the work of a plan that makes three backups of three disks, and keeps one. It calls note after each.
func BackUpAndPrune(dir fsproxy.Dir, note func(string)) error {
	f := backupstore.Folders{Dir: dir, Owner: backupstore.Owner{Guest: "g"}}
	_, err := f.Add(nil, "2026-12-01")
	for state := 0; state < 3 && err == nil; state++ {
		if err = backUp(f, state); err != nil {
			break
		}
		note(fmt.Sprint(state + 1))
		if err = f.RemovePoints(planFolder, []int{state}); err == nil {
			err = f.Collect(planFolder)
		}
	}
	return err
}

// CheckInterrupted checks what an interrupted BackUpAndPrune has left: the last complete backup is listed, all listed
// ones restore, and the plan continues and cleans up. The catalog lists no incomplete point.
func CheckInterrupted(dir fsproxy.Dir, notes []string) error {
	f := backupstore.Folders{Dir: dir, Owner: backupstore.Owner{Guest: "g"}}
	if folders, err := f.List(context.Background()); err != nil || len(folders) == 0 && len(notes) == 0 {
		return err
	}
	points, err := f.VerifiedPoints(context.Background(), planFolder, 0)
	var all, listed []int
	for _, p := range points {
		if all = append(all, p.Number); !p.Incomplete() {
			listed, err = append(listed, p.Number), cmp.Or(err, restores(f, p.Number, p.Number-1))
		}
	}
	damaged := slices.ContainsFunc(points, func(p restorepoint.Point) bool { return p.Damage != "" && !p.Incomplete() })
	if err != nil || damaged || slices.Max(append(listed, 0)) < len(notes) {
		return fmt.Errorf("backups %v are listed after %v (damage: %v): %w", listed, notes, damaged, err)
	}
	if err := cmp.Or(backUp(f, 3), f.RemovePoints(planFolder, all), f.Collect(planFolder), restores(f, 0, 3)); err != nil {
		return err
	}
	// Every pack that is left must be needed.
	packs, err := fs.Glob(dir.FS(), planFolder+"/*.packs/*")
	for _, name := range packs {
		if err == nil && restores(backupstore.Folders{Dir: without{dir, name[len(planFolder)+1:]}}, 0, 3) == nil {
			err = fmt.Errorf("%s is left", name)
		}
	}
	return err
}

// without hides a file.
type without struct {
	fsproxy.Dir
	name string
}

func (d without) OpenRoot(name string) (fsproxy.Dir, error) {
	dir, err := d.Dir.OpenRoot(name)
	return without{dir, d.name}, err
}

func (d without) OpenFile(name string, flag int, perm fs.FileMode) (fsproxy.File, error) {
	if name == d.name {
		return nil, fs.ErrNotExist
	}
	return d.Dir.OpenFile(name, flag, perm)
}
