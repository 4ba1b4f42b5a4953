package supervisor

import (
	"context"
)

// StopBackup cancels the backup of the process that holds this host's copy of the guest.
func (k *Supervisor) StopBackup(ctx context.Context, reason string) error {
	return k.do(ctx, func() error {
		p, err := k.CopyHolder()
		if err != nil {
			return err
		}
		return p.StopBackup(reason)
	})
}
