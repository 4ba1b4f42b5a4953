package dataplane

import (
	"context"
	"encoding/binary"
	"errors"
	"os"
	"time"

	"github.com/pollux-ha/pollux/cluster/ipc"
	"github.com/pollux-ha/pollux/cluster/raftstate"
	"github.com/pollux-ha/pollux/replica/store"
	"github.com/pollux-ha/pollux/storage/cbt"
)

// sendChanges handles ipc.CommandSendChanges, and takes ownership of the connection. It does not block.
func (p *process) sendChanges(c *ipc.Changes, conn *os.File) {
	if c == nil || conn == nil {
		conn.Close()
		return
	}
	follower, _ := p.backups.followers.LoadOrStore(c.Site, new(store.Follower))
	p.watchers.Go(func() {
		defer conn.Close()
		ctx, cancel := p.untilStopped()
		defer cancel(nil)
		defer context.AfterFunc(ctx, func() { _ = conn.SetDeadline(time.Unix(1, 0)) })() // a dead link must not block the exit
		if err := p.streamChanges(ctx, *c, follower.(*store.Follower), conn); err != nil {
			_ = (&ipc.BackupDisk{Conn: conn}).Fail(err) // the daemon may have given up
		}
	})
}

func (p *process) streamChanges(ctx context.Context, c ipc.Changes, follower *store.Follower, conn *os.File) error {
	files := make([]*os.File, len(p.store.Sizes()))
	for _, disk := range c.Disks {
		if disk < 0 || disk >= len(files) {
			return errors.New("the guest's disks are being changed")
		}
		files[disk] = conn
	}
	stream := ipc.Command{Stream: true, Near: true, StreamOptions: &ipc.StreamOptions{Track: true, ReserveBytes: c.ReserveBytes}}
	to, options, _ := backupTargets(stream, files, func() (raftstate.Epoch, error) { return p.awaitUpToDate(ctx) })
	for _, disk := range c.Disks {
		to[disk] = summedDisk{to[disk].(*ipc.BackupDisk)}
	}
	options.Sequel = &store.Sequel{Follower: follower, ID: c.ID, Base: c.Base}
	_, err := p.store.Backup(ctx, to, options)
	return err
}

// summedDisk is a cbt.SummedTarget, which saves the other site computing the checksums again.
type summedDisk struct{ *ipc.BackupDisk }

func (d summedDisk) SummedData(data []byte, offset int64, sums []cbt.Sum) error {
	encoded, _ := binary.Append(nil, binary.LittleEndian, sums) // they have a fixed size
	if err := d.Checksums(encoded); err != nil {
		return err
	}
	return d.Data(data, offset)
}
