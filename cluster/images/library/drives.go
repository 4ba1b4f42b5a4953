package library

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/pollux-ha/pollux/cluster/images"
	"github.com/pollux-ha/pollux/cluster/raftstate"
	"github.com/pollux-ha/pollux/internal/errdefs"
)

// has reports whether this host has an image's file, or is fetching it, and why the last attempt failed. It does no I/O.
func (l *Library) has(i images.Image) (present, wanted bool, failure string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if f := l.fetches[i.SHA256]; f != nil {
		wanted, failure = true, f.failure
	}
	return l.present[i.SHA256] == i.SizeBytes, wanted, failure
}

// Path returns this host's file of an image. It does no I/O.
func (l *Library) Path(name string) (string, error) {
	i, err := l.Find(name)
	if err != nil {
		return "", err
	}
	switch present, _, failure := l.has(i); {
	case present:
		return l.store.Path(i.SHA256), nil
	case failure != "":
		return "", fmt.Errorf("%s could not be copied to %s; `pollux image list` shows why", name, l.deps.Config.Name) // the reason has figures that keep changing
	}
	return "", fmt.Errorf("%s is being copied to %s", name, l.deps.Config.Name)
}

// CheckISO refuses a name that is not that of an ISO image.
func (l *Library) CheckISO(name string) error {
	i, err := l.Find(name)
	if err != nil {
		return errdefs.Errorf("%w", err)
	}
	if i.Kind != images.ISO {
		return errdefs.Errorf("%s is not an ISO image", name)
	}
	return nil
}

// Obtainable returns an error if this host can't put an image into a drive, either now or after fetching it.
func (l *Library) Obtainable(name string) error {
	i, err := l.Find(name)
	if err != nil {
		return nil //nolint:nilerr // this host's log may lag behind an upload; the member that takes the request calls CheckISO
	}
	present, wanted, failure := l.has(i)
	switch {
	case present:
	case failure != "":
		err = errors.New(failure)
	case !wanted: // otherwise its space is already counted
		if _, err = l.sources(i); err == nil {
			err = l.store.Fits(i.SizeBytes)
		}
	}
	if err != nil {
		return fmt.Errorf("the ISO image %s can't be copied there: %s", name, reason(err))
	}
	return nil
}

// Fetches reports whether a host that needs an image still lacks it, and has not failed to fetch it.
func (l *Library) Fetches(ctx context.Context, host, name string) bool {
	i, err := l.Find(name)
	if err != nil || slices.Contains(i.Hosts, host) {
		return false
	}
	report, err := l.askProgress(ctx, host)
	return err == nil && report[i.SHA256].Error == ""
}

// BootHold returns a message that names the image a guest waits for before it boots on this host, or "". It does no
// I/O. If the copy fails, a guest that has run before boots with an empty drive: a forgotten installer must not keep a
// server down.
func (l *Library) BootHold(a raftstate.Assignment) string {
	for _, name := range images.InDrives(a.Spec.CDROM) {
		i, err := l.Find(name)
		if err != nil {
			continue
		}
		if present, _, failure := l.has(i); !present && (failure == "" || a.NeverRan()) {
			if _, err := l.Path(name); err != nil {
				return "waiting for its ISO image: " + err.Error()
			}
		}
	}
	return ""
}
