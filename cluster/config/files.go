package config

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"

	"github.com/pollux-ha/pollux/storage/fsproxy"
	"github.com/pollux-ha/pollux/storage/hostfile"
)

// Files says which of this machine's files those may name who make guests and look after them.
type Files struct {
	// Boot are the directories from which guests' kernels and initial RAM disks come. Left out: from any, where root has made the guest;
	// where a user of the API has, what every user of this machine may read.
	Boot []string `toml:"boot,omitempty"`
	// Dumps are the directories that guests' memory is dumped to. Left out: all but those of the system.
	Dumps []string `toml:"dumps,omitempty"`
	// ImageReserveMiB is the free space in state_dir that library images never take. 0: the file system's reserve.
	ImageReserveMiB uint32 `toml:"image_reserve_mib,omitempty"`
}

const maxFileDirs = 64 // of one kind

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

// BootFiles are the rules for what a guest boots from here. byUser says that a user of the API has named the files.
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
	return hostfile.Rules{Dirs: c.Files.Boot, Public: byUser, State: c.StateDir, Own: c.GuestDir(guest), Closed: closed}
}

// DumpTargets are the rules for where guests' memory is dumped to.
func (c Config) DumpTargets() hostfile.Targets {
	return hostfile.Targets{Dirs: c.Files.Dumps, Closed: []string{c.StateDir, c.RunDir}}
}

// OpenTarget opens a directory of backups or site copies. The daemon must not access one in any other way: its file server may hang.
func (c Config) OpenTarget(ctx context.Context, path string) (*fsproxy.Remote, error) {
	return fsproxy.Open(ctx, c.DumpTargets(), path)
}

// LibraryDir has this host's copies of library images.
func (c Config) LibraryDir() string { return filepath.Join(c.StateDir, "image-library") }
