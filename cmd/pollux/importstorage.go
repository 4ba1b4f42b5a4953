package main

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/pollux-ha/pollux/cluster/config"
	"github.com/pollux-ha/pollux/cluster/host/disks"
	"github.com/pollux-ha/pollux/internal/names"
)

// chooseStorage applies --storage. A choice for one disk overrides that for all.
func (m *importPlan) chooseStorage(choices []string) error {
	chosen := map[int]bool{}
	for _, choice := range choices {
		disk, storage, single := strings.Cut(choice, "=")
		if !single {
			storage = choice
		} else if !slices.ContainsFunc(m.images, func(i sourceDisk) bool { return i.name == disk }) {
			return usagef("--storage %s: the VM has no such disk; --dry-run lists the disks", choice)
		}
		if err := names.Storage(storage); err != nil {
			return usagef("--storage %s: %w", choice, err)
		}
		for i, from := range m.images {
			if single && from.name == disk || !single && !chosen[i] && !m.spec.Disks[i].ReadOnly {
				m.spec.Disks[i].SetStorage(storage)
				chosen[i] = single
			}
		}
	}
	return nil
}

// setFolders chooses a directory on its storage for converting each disk on named storage. The name is fixed, so that a
// repeated command can resume.
func (m *importPlan) setFolders(host *config.Config, guest string) error {
	m.folders = make([]string, len(m.images))
	for i, d := range m.spec.Disks[:len(m.images)] {
		if !d.OnNamedStorage() {
			continue
		}
		root, err := host.StorageDir(d.Storage)
		if err != nil {
			return err
		}
		if err := checkAbsent(filepath.Join(host.GuestDir(guest), fmt.Sprintf("disk%d.raw", i))); err != nil {
			return err
		}
		m.folders[i] = filepath.Join(root, "importing-"+guest)
	}
	return nil
}

func checkAbsent(disk string) error {
	if _, err := os.Lstat(disk); !errors.Is(err, fs.ErrNotExist) {
		return fmt.Errorf("%s already exists, possibly from an earlier guest of this name: move it away", disk)
	}
	return nil
}

// adoptDisks turns the files in the folders into volumes of the guest in dir, and replaces their paths with those of
// the links.
func adoptDisks(dir string, files []string) error {
	for i, file := range files {
		folder, link := filepath.Dir(file), filepath.Join(dir, filepath.Base(file))
		if link == file {
			continue
		}
		if err := disks.Adopt(link, filepath.Dir(folder), filepath.Base(dir), file); err != nil {
			return err
		}
		files[i] = link
		_ = os.Remove(folder) // succeeds once the last disk is gone
	}
	return nil
}
