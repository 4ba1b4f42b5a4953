package diskjobs

import (
	"context"
	"encoding/json"

	"github.com/pollux-ha/pollux/cluster/backup/backupstore"
	"github.com/pollux-ha/pollux/cluster/ipc"
	"github.com/pollux-ha/pollux/cluster/pki"
	"github.com/pollux-ha/pollux/storage/cbt"
)

// RefreshCall asks a host to update the changed block tracking of a guest.
const RefreshCall = "refresh-tracking"

// RefreshTracking has both hosts of a guest update their changed block tracking, so that either can make the next
// backup from the changed blocks alone. A host that misses it only reads more then.
func (d *Manager) RefreshTracking(guest string) {
	a, _ := d.deps.Node.Guest(guest)
	for _, processID := range a.ProcessIDs() {
		if processID.Host == d.deps.Config.Name {
			d.refreshLocal(guest)
			continue
		}
		d.deps.Tasks.Go(func() {
			ctx, cancel := context.WithTimeout(d.deps.Tasks.Context(), callTimeout)
			defer cancel()
			_ = d.deps.Peers.Ask(ctx, processID.Host, RefreshCall, guest, &struct{}{})
		})
	}
}

// AnswerRefresh answers RefreshCall.
func (d *Manager) AnswerRefresh(_ context.Context, _ pki.Peer, body []byte) (any, error) {
	var guest string
	if err := json.Unmarshal(body, &guest); err != nil {
		return nil, err
	}
	d.refreshLocal(guest)
	return struct{}{}, nil
}

func (d *Manager) refreshLocal(guest string) {
	if p, err := d.deps.Supervisors.Supervisor(guest).CopyHolder(); err == nil && p.Supports(ipc.CapBackupTracking) {
		p.SendKind(ipc.CommandRefreshTracking)
	}
}

// noteDamage records any known damage of a stopped guest's disks in the snapshot's description.
func (o *openedDisks) noteDamage() {
	for _, disk := range o.disks {
		if raw, _ := disk.(backupstore.Raw); o.Description.Suspect == "" {
			o.Description.Suspect = raw.KnownDamage()
		}
	}
}

// copyTracked writes the disks of a stopped guest into a backup, and closes the set.
func (d *Manager) copyTracked(ctx context.Context, j *job, from *openedDisks, set *backupstore.Set) error {
	defer set.Close()
	if err := set.Describe(*from.Description); err != nil {
		return err
	}
	j.step("copying the disks")
	return from.each(j, from.Description.Spec, func(i int, disk backupstore.Source, progress func(int64)) error {
		mismatches, err := set.TakeTracked(ctx, i, disk, progress)
		if mismatches > 0 {
			d.fault(cbt.MismatchFault+" of "+j.Guest, cbt.MismatchError(mismatches))
		}
		return err
	})
}
