package daemon

import (
	"context"

	"go.uber.org/zap"

	"github.com/pollux-ha/pollux/cluster/backup/snapshotstore"
	"github.com/pollux-ha/pollux/cluster/host/diskusage"
	"github.com/pollux-ha/pollux/cluster/pki"
)

func (d *Daemon) newStorage() *diskusage.Watch {
	if err := d.cfg.StorageRegistry().Configure(); err != nil { // the first measurement reports it as the storage's problem
		d.log.Error("record the configured storage", zap.Error(err))
	}
	return diskusage.New(diskusage.Deps{
		Config: d.cfg, Guest: d.node.CurrentGuest, GuestsOf: d.node.CurrentGuestsOf,
		Snapshots: func() []*snapshotstore.Entry { return d.guests.DiskJobs.Entries() },
		Changed: func() {
			d.guests.DiskJobs.StorageChanged()
			for _, k := range d.supervisors.Supervisors() {
				k.Retry()
			}
		},
	})
}

func (d *Daemon) answerStorage(ctx context.Context, _ pki.Peer, _ []byte) (any, error) {
	return d.guests.Storage.Measure(ctx), nil
}
