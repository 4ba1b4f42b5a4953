package backupjobs

import (
	"context"
	"encoding/json"

	"github.com/pollux-ha/pollux/cluster/backup/backupplan"
	"github.com/pollux-ha/pollux/cluster/pki"
	"github.com/pollux-ha/pollux/cluster/raftstate"
	"github.com/pollux-ha/pollux/internal/taskgroup"
)

// MountCall asks a host for the mount point that a backup directory is on.
const MountCall = "backup-mount"

// AnswerMount answers MountCall.
func (j *Jobs) AnswerMount(ctx context.Context, _ pki.Peer, body []byte) (any, error) {
	var dir string
	if err := json.Unmarshal(body, &dir); err != nil {
		return nil, err
	}
	return j.localMount(ctx, dir), nil
}

// localMount returns the topmost directory on the same file system as dir, or "" if that can't be determined.
func (j *Jobs) localMount(ctx context.Context, dir string) string {
	mount, _ := taskgroup.UnlessHung(ctx, func() (string, error) {
		root, err := j.deps.Config.OpenTarget(ctx, dir) // which also triggers an automount
		if err != nil {
			return "", err
		}
		defer root.Close()
		return root.MountPoint()
	})
	return mount
}

// recordMounts records the mount point of a plan's directory on each of the guest's hosts. A host that does not respond
// records it with its first backup.
func (j *Jobs) recordMounts(ctx context.Context, a *raftstate.Assignment, dir string) error {
	ask, cancel := context.WithTimeout(ctx, directoryTimeout)
	defer cancel()
	var found backupplan.Record
	for _, host := range a.Spec.Hosts {
		found.SetMount(host, j.queryMount(ask, host, dir))
	}
	ctx, cancel = context.WithTimeout(ctx, postTimeout)
	defer cancel()
	return j.update(ctx, a, func(s *backupplan.State) error { s.Mounts, s.Space = found.Mounts, nil; return nil })
}

// queryMount returns the result of localMount on any host.
func (j *Jobs) queryMount(ctx context.Context, host, dir string) (mount string) {
	ctx, cancel := context.WithTimeout(ctx, directoryTimeout)
	defer cancel()
	if host == j.deps.Config.Name {
		return j.localMount(ctx, dir)
	}
	if !j.alive(host) || j.deps.Peers.Ask(ctx, host, MountCall, dir, &mount) != nil {
		return ""
	}
	return mount
}
