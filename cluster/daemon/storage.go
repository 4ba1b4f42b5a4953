package daemon

import (
	"context"

	"github.com/pollux-ha/pollux/cluster/host/snapshots"
	"github.com/pollux-ha/pollux/cluster/host/storage"
	"github.com/pollux-ha/pollux/cluster/pki"
)

func (d *Daemon) newStorage() *storage.Watch {
	return storage.New(storage.Parts{
		Config: d.cfg, Guest: d.node.Guest, GuestsOf: d.node.GuestsOf,
		Snapshots: func() []*snapshots.Entry { return d.guests.DiskJobs.Shelved() },
		Returned: func() {
			d.guests.DiskJobs.StorageReturned()
			for _, k := range d.keepers.Keepers() {
				k.Retry()
			}
		},
	})
}

func (d *Daemon) answerStorage(ctx context.Context, _ pki.Peer, _ []byte) (any, error) {
	return d.guests.Storage.Measure(ctx), nil
}
