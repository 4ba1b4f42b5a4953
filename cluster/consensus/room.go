package consensus

import (
	"context"
	"os"
	"time"

	"golang.org/x/sys/unix"

	"github.com/pollux-ha/pollux/internal/throttle"
	"github.com/pollux-ha/pollux/storage/durable"
)

const (
	// reserved is how much space the log has for itself, whoever fills the disk: more than it takes between two snapshots. So votes
	// are cast and guests taken over on a full disk, too.
	reserved  = 32 << 20
	roomEvery = 500 * time.Millisecond
	// probeEvery is how often a log on a full disk is tested.
	probeEvery = 2 * time.Second
)

// reserve gives the log its space. Where that fails, on a disk that is full already, the log is as any other file.
func reserve(db string) {
	f, err := os.OpenFile(db, os.O_RDWR, 0)
	if err != nil {
		return
	}
	defer f.Close()
	_ = unix.Fallocate(int(f.Fd()), unix.FALLOC_FL_KEEP_SIZE, 0, reserved)
}

// watchSpace keeps LogFull up to date. The reserve does not help where overwrites need space: on ZFS, or after a Btrfs snapshot.
func (n *Node) watchSpace(ctx context.Context) {
	for throttle.Sleep(ctx, probeEvery) {
		low, _ := n.full.Get()
		n.logFull.Store(low && durable.NoRoom(n.store.Set([]byte("probe"), nil)))
	}
}

// LogFull reports that this member's log can't be written for lack of disk space. It then neither votes nor learns of decisions.
func (n *Node) LogFull() bool { return n.logFull.Load() }

// withRoom writes a term or a vote, and waits while there is no room for it. The library would panic, and the daemon with it. Until then
// this voter says nothing, as one whose disk hangs.
func withRoom(write func() error) error {
	for {
		err := write()
		if !durable.NoRoom(err) {
			return err
		}
		time.Sleep(roomEvery)
	}
}
