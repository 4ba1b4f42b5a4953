package pair

import (
	"testing"
	"time"

	"github.com/pollux-ha/pollux/cluster/link"
	"github.com/pollux-ha/pollux/internal/base/cbt"
)

// spareSector is in the first block of the disk, and the guest never writes it.
const spareSector = 2 * blockBytes

func TestResyncPassesABadSector(t *testing.T) {
	inBothModes(t, func(w *world, replica *process) {
		disk := w.process(w.assignment().Primary).store.Disks()[0]
		replica.kill(false)
		_, _ = disk.WriteAt([]byte("not replicated"), spareSector)
		_ = disk.Inject(link.DiskFault{Kind: link.DiskUnreadable, Offset: spareSector, Bytes: blockBytes, Seconds: 3600})
		w.until("there is a new replica", func() bool { r := w.assignment().Replica; return !r.IsZero() && r != replica.party })
		if w.broken() {
			return
		}
		there := w.process(w.assignment().Replica).store.Disks()[0]
		if !disk.Damaged(spareSector, 1, cbt.Unreadable) || !there.Damaged(spareSector, 1, cbt.Lost) {
			w.violation("disk", "the hosts list %v and %v", disk.Damage(), there.Damage())
		}
		_ = disk.Inject(link.DiskFault{Kind: link.DiskUnreadable, Offset: spareSector, Bytes: blockBytes, Seconds: time.Nanosecond.Seconds()})
		w.until("the sector is replicated", func() bool { return len(there.Damage()) == 0 })
	})
}
