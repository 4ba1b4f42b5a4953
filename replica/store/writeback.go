package store

import "github.com/pollux-ha/pollux/checkpoint"

// resyncFlushBytes are written between two fsyncs. Each one stalls the resync.
const resyncFlushBytes = 5 << 20

// writeBack paces the bulk writes of a resync or a preseed, which would otherwise delay the host's other guests.
func (w *worker) writeBack(writes []checkpoint.DiskWrite) error {
	for i := range writes {
		watched, _ := w.disks[writes[i].Disk].(Watched)
		if d, ok := watched.file.(*Disk); ok {
			d.writeback.Batch = resyncFlushBytes
			if err := watched.w.Do(func() error { return d.distrustOn(d.writeback.WroteAt(d.file, writes[i].Offset, len(writes[i].Data))) }); err != nil {
				return err
			}
		}
	}
	return nil
}
