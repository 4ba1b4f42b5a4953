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
	// reservedBytes is the disk space preallocated for the log, more than it uses between two snapshots. This keeps
	// elections and failovers working when something else fills the disk.
	reservedBytes         = 32 << 20
	diskFullRetryInterval = 500 * time.Millisecond
	// probeInterval is the interval between test writes to a log on a full disk.
	probeInterval = 2 * time.Second
)

// reserve preallocates the log's space. If that fails, for example on a disk that is already full, the log has no
// reserve.
func reserve(db string) {
	f, err := os.OpenFile(db, os.O_RDWR, 0)
	if err != nil {
		return
	}
	defer f.Close()
	_ = unix.Fallocate(int(f.Fd()), unix.FALLOC_FL_KEEP_SIZE, 0, reservedBytes)
}

// watchSpace keeps LogFull up to date. Preallocation does not help where overwrites need new space: on ZFS, or after a
// Btrfs snapshot.
func (n *Node) watchSpace(ctx context.Context) {
	for throttle.Sleep(ctx, probeInterval) {
		low, _ := n.lowSpace.Get()
		n.logFull.Store(low && durable.IsNoSpace(n.store.Set([]byte("probe"), nil)))
	}
}

// LogFull reports whether this member's log can't be written for lack of disk space. The member then neither votes nor
// receives new entries.
func (n *Node) LogFull() bool { return n.logFull.Load() }

// retryWhileFull writes a term or a vote, and retries while the disk is full. On an error the library would panic and crash
// the daemon. In the meantime this voter is unresponsive, as if its disk were hung.
func retryWhileFull(write func() error) error {
	for {
		err := write()
		if !durable.IsNoSpace(err) {
			return err
		}
		time.Sleep(diskFullRetryInterval)
	}
}
