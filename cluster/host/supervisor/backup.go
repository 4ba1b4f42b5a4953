package supervisor

import (
	"context"
)

// StopBackup has the process that holds this host's copy of the guest give up the backup that it makes.
func (k *Supervisor) StopBackup(ctx context.Context) error {
	return k.do(ctx, func() error {
		p, err := k.CopyHolder()
		if err != nil {
			return err
		}
		return p.StopBackup()
	})
}
