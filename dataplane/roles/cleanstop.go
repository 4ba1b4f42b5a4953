package roles

import (
	"github.com/pollux-ha/pollux/audit"
	"github.com/pollux-ha/pollux/replica/diskstate"
)

// markCleanStop flushes the disks and writes the marker of a raftstate.CleanStop, if this process has all of the
// guest's writes. The replica's marker lets its host start the guest. Both markers date the disks' last legitimate
// change.
func (r *Roles) markCleanStop() error {
	a, e := r.Applied()
	c := a.CleanStop
	primary := e != nil && a.Primary == r.cfg.Self
	if c.Term == 0 || !primary && (c.Replica != r.cfg.Self || !r.side.EndedAt(c.Epoch)) {
		return nil
	}
	if err := r.cfg.Store.Flush(); err != nil {
		return err
	}
	if m, err := r.cfg.Store.Marker(); err != nil || m.State == diskstate.Inconsistent {
		return err
	}
	if err := r.cfg.Store.WriteMarker(c.Term, c.Epoch); err != nil {
		return err
	}
	r.cfg.Events.Note(audit.DiskMark, map[string]any{"state": "current", "marker_term": uint64(c.Term), "epoch": uint64(c.Epoch)})
	return nil
}
