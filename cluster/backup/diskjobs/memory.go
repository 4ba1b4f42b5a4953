package diskjobs

import (
	"context"
	"errors"
	"fmt"
	"io"
	"time"

	"github.com/pollux-ha/pollux/cluster/backup/snapshotstore"
	"github.com/pollux-ha/pollux/cluster/host/disks"
	"github.com/pollux-ha/pollux/cluster/host/sensors"
	"github.com/pollux-ha/pollux/cluster/hostinfo"
	"github.com/pollux-ha/pollux/cluster/placement/admission"
	"github.com/pollux-ha/pollux/cluster/raftstate"
)

// diskBufferBytes is how much disk data a fork may buffer. It needs that only while the disks' last changes are copied.
const diskBufferBytes = 256 << 20

// forkBufferBytes returns how much overwritten data a fork may buffer on a host with spare bytes of free memory. For a
// guest that is not protected, a full copy of its memory is needed in addition.
func forkBufferBytes(a raftstate.Assignment, spare uint64) (int64, error) {
	size := a.Spec.MemoryBytes
	copied, least := uint64(0), size/8
	if a.Mode != raftstate.Protected {
		copied, least = size, size+diskBufferBytes/8
	}
	if spare < least {
		return 0, fmt.Errorf("a snapshot with memory may use %s of host memory, but the host can spare %s: free memory there, or snapshot only the disks", admission.Size(least), admission.Size(spare))
	}
	return int64(min(spare, size+diskBufferBytes) - copied), nil
}

// memory receives the guest's memory for a snapshot in progress. It is a backupstore.Memory.
type memory struct {
	*snapshotstore.MemoryWriter
	bufferBytes int64
	j           *job
	snapshot    *hostinfo.Snapshot
}

func (m *memory) Captured(pause time.Duration) {
	m.snapshot.Memory, m.snapshot.PauseSeconds = true, pause.Seconds()
	m.j.enter(hostinfo.CopyMemory, "copies the memory")
}

// backUpWithMemory is like backUp, but also saves the guest's memory as of the same point in time. It fills in n.
func (d *Manager) backUpWithMemory(ctx context.Context, j *job, a raftstate.Assignment, dir string, n *hostinfo.Snapshot) (err error) {
	if err := CheckMemorySnapshot(a, d.deps.Config.Name); err != nil {
		return err
	}
	m := &memory{j: j, snapshot: n}
	if m.bufferBytes, err = forkBufferBytes(a, d.spareMemory()); err != nil {
		return err
	}
	key := d.deps.Keyring.Keys().Current
	if m.MemoryWriter, err = snapshotstore.BeginMemory(dir, key); err != nil {
		return err
	}
	defer m.Close()
	unchanged := func() error {
		if key == "" && d.deps.Keyring.Keys().Enabled() {
			return errors.New("encryption was enabled meanwhile: run the command again")
		}
		if now, _ := d.deps.Node.Guest(a.Guest); len(now.Spec.HardwareDifferences(a.Spec)) > 0 {
			return errors.New("the guest's hardware was changed meanwhile: run the command again")
		}
		return nil
	}
	defer j.watch(ctx, func() error {
		if d.spareMemory() == 0 {
			return errors.New("the host is low on memory, which its guests need")
		}
		return unchanged()
	})()
	c, err := d.backUp(ctx, j, a.Guest, dir, nil, m)
	if err != nil {
		return err
	}
	n.Time, n.State = c.Time, c.GuestState
	return errors.Join(unchanged(), m.Finish())
}

// spareMemory returns how many bytes of memory this host can spare. If that is unknown, it is assumed to be enough.
func (d *Manager) spareMemory() uint64 {
	if spare, known := sensors.ReadMemory("/proc").Without(d.deps.Supervisors.ReservedMemory("")).Spare(); known {
		return spare
	}
	return 1 << 62
}

// stageMemory stages the memory of a snapshot along with the disks of a revert.
func (d *Manager) stageMemory(ctx context.Context, j *job, s raftstate.Spec, from *openedDisks, staged *disks.Staged) error {
	if err := from.CheckMemoryFit(s); err != nil {
		return err
	}
	j.step("writing the memory")
	if err := staged.WriteMemory(func(to io.Writer) error { return from.memory.Restore(ctx, to, d.deps.Keyring.Keys(), j.setProgress) }); err != nil {
		return fmt.Errorf("copy the snapshot's memory: %w; %s", err, disksOnlyHint)
	}
	return nil
}
