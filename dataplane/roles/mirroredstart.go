package roles

import (
	"errors"
	"fmt"

	"github.com/pollux-ha/pollux/checkpoint"
	"github.com/pollux-ha/pollux/cluster/raftstate"
	"github.com/pollux-ha/pollux/replica"
	"github.com/pollux-ha/pollux/replica/diskstate"
	"github.com/pollux-ha/pollux/replica/store"
)

// becomeMirror returns the image of a mirror whose disks equal those from which the guest starts.
func (r *Roles) becomeMirror(a raftstate.Assignment) (*replica.Image, error) {
	m, err := r.cfg.Store.Marker()
	if err == nil && (m.State == diskstate.Inconsistent || !r.cfg.Store.Unchanged()) {
		err = errors.New("this host's disks have changed since the guest stopped")
	}
	if err != nil {
		return nil, err
	}
	r.cfg.Changed("")
	return &replica.Image{Epoch: a.Base}, r.cfg.Store.BeginJournal()
}

// firmwareWrites returns the content of the firmware's disk, if the guest has one. Preparing the machine writes to it
// before any epoch exists.
func (r *Roles) firmwareWrites(s raftstate.Spec) (writes []checkpoint.DiskWrite, err error) {
	for i, d := range r.cfg.Store.Disks() {
		if _, own := s.DiskNumber(i); own {
			continue
		}
		data := make([]byte, d.Size())
		if n, err := d.ReadAt(data, 0); n < len(data) {
			return nil, fmt.Errorf("read the firmware's disk: %w", err)
		}
		for at := 0; at < len(data); at += store.ChunkBytes {
			writes = append(writes, checkpoint.DiskWrite{Disk: uint8(i), Offset: int64(at), Data: data[at:min(at+store.ChunkBytes, len(data))]})
		}
	}
	return writes, nil
}
