package config

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"

	"github.com/pollux-ha/pollux/internal/names"
	"github.com/pollux-ha/pollux/storage/fsproxy"
	"github.com/pollux-ha/pollux/storage/hostfile"
	"github.com/pollux-ha/pollux/storage/s3dir"
)

// Files restricts which of this machine's files may be named when guests are created and managed.
type Files struct {
	// Boot lists the directories from which kernels and initrds may be loaded. If it is unset, a guest created by root
	// may use any file, and one created by an API user any world-readable file.
	Boot []string `toml:"boot,omitempty"`
	// Dumps lists the directories that guest memory may be dumped to. If it is unset, all but system directories are
	// allowed.
	Dumps []string `toml:"dumps,omitempty"`
	// ImageReserveMiB is the free space in state_dir that library images never take. 0 means the file system's reserve.
	ImageReserveMiB uint32 `toml:"image_reserve_mib,omitempty"`
}

const maxFileDirs = 64 // per list

func (f Files) validate() error {
	var errs []error
	for _, list := range []struct {
		key  string
		dirs []string
	}{{"boot", f.Boot}, {"dumps", f.Dumps}} {
		if list.dirs != nil && len(list.dirs) == 0 {
			errs = append(errs, fmt.Errorf("files.%s = []: specify a directory, or omit the key", list.key))
		}
		if len(list.dirs) > maxFileDirs {
			errs = append(errs, fmt.Errorf("files.%s: %d directories, at most %d", list.key, len(list.dirs), maxFileDirs))
		}
		for _, dir := range list.dirs {
			if !filepath.IsAbs(dir) {
				errs = append(errs, fmt.Errorf("files.%s: %q is not an absolute path", list.key, dir))
			}
		}
	}
	return errors.Join(errs...)
}

// BootFiles returns the rules for a guest's boot files on this host. byUser is true if an API user has named the files.
func (c Config) BootFiles(guest string, byUser bool) hostfile.Rules {
	closed := []string{c.RunDir}
	for _, path := range []string{c.APIKeyFile, c.Login.LDAP.SecretsFile, c.Login.OIDC.SecretsFile} {
		if path != "" {
			closed = append(closed, path)
		}
	}
	for _, part := range c.Fencing.Parts() {
		if part.SecretsFile != "" {
			closed = append(closed, part.SecretsFile)
		}
	}
	for _, store := range c.S3 {
		closed = append(closed, store.CredentialsFile)
	}
	return hostfile.Rules{Dirs: c.Files.Boot, Public: byUser, State: c.StateDir, Own: c.GuestDir(guest), Closed: closed}
}

// DumpTargets returns the rules for where guest memory may be dumped.
func (c Config) DumpTargets() hostfile.Targets {
	return hostfile.Targets{Dirs: c.Files.Dumps, Closed: []string{c.StateDir, c.RunDir}}
}

// OpenTarget opens a directory of backups or site copies. The daemon must not access one in any other way: its file
// server may hang.
func (c Config) OpenTarget(ctx context.Context, path string) (fsproxy.Target, error) {
	if !names.IsObjectPath(path) {
		return asTarget(fsproxy.Open(ctx, c.DumpTargets(), path))
	}
	store, prefix, err := c.S3.Find(path)
	if err != nil {
		return nil, err
	}
	return asTarget(s3dir.Open(ctx, store, prefix))
}

func asTarget(dir fsproxy.Target, err error) (fsproxy.Target, error) {
	if err != nil {
		return nil, err
	}
	return dir, nil
}

// LibraryDir has this host's copies of library images.
func (c Config) LibraryDir() string { return filepath.Join(c.StateDir, "image-library") }
