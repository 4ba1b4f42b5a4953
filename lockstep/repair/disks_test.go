package repair

import (
	"io"
	"testing"
	"time"

	"github.com/pollux-ha/pollux/lockstep/initialsync"
)

func TestScrubResumesAndTakesUnder30Days(t *testing.T) {
	for _, total := range []int64{1 << 40, 9 << 40, 20 << 40, 120 << 40} {
		for _, idle := range []bool{false, true} {
			half := io.NewSectionReader(nil, 0, total/2)
			d := DiskScrub{Disks: []initialsync.Disk{half, half}, Bytes: 4 << 20, Elapsed: DiskScrubInterval}
			for waits := idle; waits; d.Elapsed += DiskScrubInterval {
				waits = !d.Overdue()
			}
			d.Resume(1, 1<<30)
			disk, at, n := d.Next()
			if pass := time.Duration(total/n) * d.Elapsed; disk != 1 || at != 1<<30 || pass > 30*24*time.Hour {
				t.Errorf("%d TiB, idle %t: disk %d at %d, a pass takes %v", total>>40, idle, disk, at, pass)
			}
		}
	}
}
