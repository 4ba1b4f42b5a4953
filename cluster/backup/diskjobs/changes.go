package diskjobs

import (
	"cmp"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/pollux-ha/pollux/cluster/backup/backupstore"
	"github.com/pollux-ha/pollux/cluster/consensus"
	"github.com/pollux-ha/pollux/cluster/host/disks"
	"github.com/pollux-ha/pollux/cluster/ipc"
	"github.com/pollux-ha/pollux/cluster/raftstate"
	"github.com/pollux-ha/pollux/cluster/site/standby"
	"github.com/pollux-ha/pollux/internal/taskgroup"
	"github.com/pollux-ha/pollux/storage/cbt"
	"github.com/pollux-ha/pollux/storage/space"
)

// Update is one update of a standby at another site. Disks are numbered as in Begin.
type Update interface {
	Begin(id string, about backupstore.Description, disks []standby.Disk) (standby.Begun, error)
	Sums(disk int, segment int64, into *cbt.Sums) error
	// Data must not keep data. sums has the checksum of each block, or is empty.
	Data(disk int, data []byte, offset int64, sums []cbt.Sum) error
	Zeros(disk int, offset, n int64) error
	Commit(about backupstore.Description) error
}

// SendChanges brings a site's standby of a guest to the present, from this host's copy. It is no job: it runs beside
// backups and snapshots, and gives way when a stopped guest is started.
func (d *Manager) SendChanges(ctx context.Context, guest, site string, to Update) error {
	a, err := d.deps.Node.Find(guest)
	if err != nil {
		return err
	}
	if a.Runs() {
		return d.sendRunning(ctx, guest, site, to)
	}
	return d.sendStopped(ctx, guest, to)
}

// writableDisks returns the disks that a standby has, and their numbers in s.AllDisks.
func writableDisks(s raftstate.Spec) (all []standby.Disk, numbers []int) {
	for i, disk := range s.AllDisks() {
		if !disk.ReadOnly {
			all, numbers = append(all, standby.Disk{Name: disks.Name(s, i), Bytes: int64(disk.SizeBytes), Storage: disk.Storage}), append(numbers, i)
		}
	}
	return all, numbers
}

func (d *Manager) sendRunning(ctx context.Context, guest, site string, to Update) error {
	c, err := d.newCapture(ctx, guest, nil)
	if err != nil {
		return err
	}
	layout, numbers := writableDisks(c.began.Spec)
	s := &changeStream{capture: c, to: to, layout: layout, numbers: numbers}
	id := consensus.NewID()
	if s.begun, err = to.Begin(id, d.describe(c.began), layout); err != nil {
		return err
	}
	scratch, _ := space.Of(d.deps.Config.GuestDir(guest)) // no reserve if it is unknown
	conn, err := c.process.SendChanges(ipc.Changes{Site: site, ID: id, Base: s.begun.Base, Disks: numbers, ReserveBytes: space.Reserve(scratch.TotalBytes)})
	if err != nil {
		return err
	}
	defer conn.Close()
	defer context.AfterFunc(ctx, func() { _ = conn.SetDeadline(time.Unix(1, 0)) })()
	for s.r = ipc.NewBackupReader(conn); s.ended < len(layout); {
		h, data, err := s.r.Next()
		if err != nil {
			return cmp.Or(context.Cause(ctx), fmt.Errorf("the guest's process has stopped sending its changes: %w", err))
		}
		if err := s.handle(ctx, h, data); err != nil {
			return err
		}
	}
	about := d.describe(c.dated)
	about.Capture, about.Suspect = c.Capture, s.suspect
	if err = to.Commit(about); err == nil && s.begun.Base == "" {
		d.RefreshTracking(guest)
	}
	return err
}

// changeStream passes what a guest's process sends on to an Update.
type changeStream struct {
	*capture
	r       *ipc.BackupReader
	to      Update
	begun   standby.Begun
	layout  []standby.Disk
	numbers []int

	confirmed bool
	suspect   string
	ended     int       // disks
	sums      []cbt.Sum // of the next data
}

func (s *changeStream) handle(ctx context.Context, h ipc.StreamHeader, data []byte) error {
	switch h.Kind {
	case ipc.StreamError:
		return errors.New(string(data))
	case ipc.StreamNear:
		s.date()
		return s.r.Answer("", nil)
	case ipc.StreamPast:
		s.confirmed, s.Epoch = true, uint64(h.Bytes)
		return s.checkCurrent(ctx)
	case ipc.StreamSuspect:
		s.suspect = string(data)
		return nil
	}
	disk := slices.Index(s.numbers, int(h.Disk))
	switch {
	case disk < 0, h.Kind == ipc.StreamSize && h.Bytes != s.layout[disk].Bytes:
		return errDisksChanged
	case h.Kind == ipc.StreamSize:
		return nil
	case h.Kind == ipc.StreamBaseline && s.begun.IsEmpty(disk):
		return s.r.Answer("", nil)
	case h.Kind == ipc.StreamBaseline:
		return s.r.Answer("standby", nil)
	case h.Kind == ipc.StreamSums:
		sums := new(cbt.Sums)
		if err := s.to.Sums(disk, h.Offset, sums); err != nil {
			return err
		}
		return s.r.AnswerSums(sums[:])
	case h.Kind == ipc.StreamChecksums:
		s.sums = make([]cbt.Sum, len(data)/cbt.SumBytes)
		_, err := binary.Decode(data, binary.LittleEndian, s.sums)
		return err
	case h.Kind == ipc.StreamData:
		defer func() { s.sums = nil }()
		return s.to.Data(disk, data, h.Offset, s.sums)
	case h.Kind == ipc.StreamZeros:
		return s.to.Zeros(disk, h.Offset, h.Bytes)
	case h.Kind == ipc.StreamEnd && s.confirmed && !s.Time.IsZero():
		s.ended++
		return s.r.Answer("", nil)
	}
	return fmt.Errorf("the guest's process sent an unexpected message of kind %d", h.Kind)
}

func (d *Manager) sendStopped(ctx context.Context, guest string, to Update) error {
	if j, busy := d.Running(guest); busy {
		return Busy(j)
	}
	ctx, stop := context.WithCancelCause(ctx)
	defer stop(nil)
	j := &job{Request: Request{Guest: guest, held: true}, stop: stop}
	defer j.watch(ctx, func() error { return d.staysStopped(guest) })()
	if err := d.deps.Supervisors.WaitQuiet(ctx, guest); err != nil {
		return cmp.Or(context.Cause(ctx), err)
	}
	from, err := d.holdStopped(ctx, j, guest)
	if err != nil {
		return err
	}
	defer from.close()
	layout, _ := writableDisks(from.guest.Spec)
	begun, err := to.Begin(consensus.NewID(), *from.Description, layout)
	for i, disk := range layout {
		if err == nil {
			_, err = taskgroup.UnlessHung(ctx, func() (any, error) {
				return nil, sendDisk(ctx, from.disks[disk.Name].(backupstore.Raw), updateDisk{to, i}, begun.IsEmpty(i))
			})
		}
	}
	if err != nil {
		return cmp.Or(context.Cause(ctx), err)
	}
	// Nothing holds the guest, so that a slow link never delays its start.
	switch a, err := d.deps.Node.ReadGuest(ctx, guest); {
	case err != nil:
		return d.unconfirmed(err)
	case a.Runs() || a.Created != from.guest.Created || !a.InTerm(from.guest.Term) || !sameDisks(a.Spec, from.guest.Spec):
		return errStarted
	}
	return to.Commit(*from.Description)
}

func sendDisk(ctx context.Context, from backupstore.Raw, to updateDisk, empty bool) error {
	if from.Local() == nil {
		return to.Zeros(0, from.Size())
	}
	var baseline cbt.Baseline
	if !empty {
		baseline = func(segment int64, into *cbt.Sums) error { return to.Update.Sums(to.disk, segment, into) }
	}
	_, err := from.CopyTracked(ctx, baseline, to)
	return err
}

// updateDisk is a cbt.Target, and a cbt.SummedTarget.
type updateDisk struct {
	Update
	disk int
}

func (u updateDisk) Data(data []byte, offset int64) error { return u.SummedData(data, offset, nil) }
func (u updateDisk) Zeros(offset, n int64) error          { return u.Update.Zeros(u.disk, offset, n) }

func (u updateDisk) SummedData(data []byte, offset int64, sums []cbt.Sum) error {
	return u.Update.Data(u.disk, data, offset, sums)
}
