package config

import (
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/pollux-ha/pollux/cluster/raftstate"
	"github.com/pollux-ha/pollux/internal/names"
	"github.com/pollux-ha/pollux/internal/textfmt"
	"github.com/pollux-ha/pollux/storage/volume"
)

const maxStorage = 32

func (c Config) validateStorage() error {
	if len(c.Storage) > maxStorage {
		return fmt.Errorf("storage: %d entries, the limit is %d", len(c.Storage), maxStorage)
	}
	var errs []error
	seen := map[string]string{}
	for _, name := range slices.Sorted(maps.Keys(c.Storage)) {
		dir := filepath.Clean(c.Storage[name])
		switch err := names.Storage(name); {
		case err != nil:
			errs = append(errs, fmt.Errorf("storage: %w", err))
		case name == raftstate.DefaultStorage:
			errs = append(errs, fmt.Errorf("storage.%s: this name stands for state_dir; choose another one", name))
		case !filepath.IsAbs(dir) || names.File(dir) != nil:
			errs = append(errs, fmt.Errorf("storage.%s = %q: specify an absolute path", name, c.Storage[name]))
		case within(dir, c.StateDir) || within(dir, c.RunDir):
			errs = append(errs, fmt.Errorf("storage.%s = %q: specify a directory outside state_dir and run_dir", name, dir))
		case seen[dir] != "":
			errs = append(errs, fmt.Errorf("storage.%s and storage.%s are both %q: use a separate directory for each", seen[dir], name, dir))
		}
		seen[dir] = name
	}
	return errors.Join(errs...)
}

// StorageNames lists this host's storage, the default first.
func (c Config) StorageNames() []string {
	return append([]string{raftstate.DefaultStorage}, slices.Sorted(maps.Keys(c.Storage))...)
}

// StorageDir returns the directory of a storage, or an error if it is not configured, not mounted, or another storage's.
func (c Config) StorageDir(name string) (string, error) {
	if name == "" || name == raftstate.DefaultStorage {
		return c.GuestsDir(), nil
	}
	dir, exists := c.Storage[name]
	if !exists {
		return "", fmt.Errorf("storage %s is not configured: add it under [storage] in the host's configuration, or use one of: %s", textfmt.Shell(name), strings.Join(c.StorageNames(), ", "))
	}
	if _, err := c.StorageRegistry().Check(name); err != nil {
		return "", fmt.Errorf("storage %s: %w", name, err)
	}
	return filepath.Clean(dir), nil
}

// StorageRegistry binds the configured names to their directories.
func (c Config) StorageRegistry() volume.Registry {
	r := volume.Registry{StateDir: c.StateDir, Host: c.Name, Paths: map[string]string{}}
	for name, dir := range c.Storage {
		r.Paths[name] = filepath.Clean(dir)
	}
	return r
}

// StorageRoots lists the directories of named storage.
func (c Config) StorageRoots() []string { return slices.Sorted(maps.Values(c.StorageRegistry().Paths)) }

// StorageOf returns the name of the storage that has a file of the state directory. It is "" for an operator's link
// to some other place. It accesses no named storage.
func (c Config) StorageOf(path string) (found string) {
	target, err := os.Readlink(path)
	if err != nil {
		return raftstate.DefaultStorage
	}
	for name, dir := range c.Storage {
		if within(target, dir) && len(dir) > len(c.Storage[found]) {
			found = name
		}
	}
	return found
}
