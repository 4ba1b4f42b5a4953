package keeper

import (
	"context"

	"github.com/pollux-ha/pollux/cluster/host/keeper/process"
)

// Backup has the process that holds this host's copy of the guest copy its disks into new files in a directory: ehr-disk0.raw and so on. With series they
// are the next of those that are there: ehr-disk0.2.qcow2. It returns once that has begun. Disks that are never written to are left out.
func (k *Keeper) Backup(ctx context.Context, dir string, series bool) (*process.BackupJob, error) {
	var job *process.BackupJob // nobody reads it if the order is given up: it may still be written then
	err := k.do(ctx, func() error {
		p, err := k.CopyHolder()
		if err != nil {
			return err
		}
		a, _ := k.host.guest(k.Guest)
		names := Series(k.Guest, a.Spec)
		if series {
			job, err = p.BackupSeries(dir, names, Describe(k.host.cluster, a), k.host.Config.DumpTargets())
			return err
		}
		for i, name := range names {
			if name != "" {
				names[i] += ".raw"
			}
		}
		job, err = p.Backup(dir, names, k.host.Config.DumpTargets())
		return err
	})
	if err != nil {
		return nil, err
	}
	return job, nil
}

// StopBackup has the process that holds this host's copy of the guest give up the backup that it makes.
func (k *Keeper) StopBackup(ctx context.Context) error {
	return k.do(ctx, func() error {
		p, err := k.CopyHolder()
		if err != nil {
			return err
		}
		return p.StopBackup()
	})
}
