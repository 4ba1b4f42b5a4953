package backupstore

import (
	"errors"
	"os"
	"path/filepath"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/pollux-ha/pollux/cluster/ipc"
	"github.com/pollux-ha/pollux/storage/encryption"
)

// All images of a backup carry its point in time, however much later they are written. Users are warned that they lose
// what came after it.
func TestTimeOfABackup(t *testing.T) {
	began := time.Now().Truncate(time.Second)
	for name, c := range map[string]struct {
		reported time.Time
		kept     bool
	}{
		"minutes ago":        {began.Add(-5 * time.Minute), true},
		"in the future":      {began.Add(time.Hour), false},
		"an earlier version": {time.Unix(0, 0), false},
	} {
		dir := t.TempDir()
		set, err := begin(t, dir, "d0", "d1")
		if err != nil {
			t.Fatal(err)
		}
		ends, err := unix.Socketpair(unix.AF_UNIX, unix.SOCK_STREAM|unix.SOCK_CLOEXEC, 0)
		if err != nil {
			t.Fatal(err)
		}
		written, conn := make(chan error, 1), os.NewFile(uintptr(ends[1]), "process")
		go func() { written <- Receive(set, os.NewFile(uintptr(ends[0]), "daemon")) }()
		for i := range 2 {
			d := &ipc.BackupDisk{Conn: conn, Number: i}
			d.AsOf(c.reported)
			err = errors.Join(err, d.Truncate(ClusterBytes), d.Sync())
		}
		if err := errors.Join(err, conn.Close(), <-written); err != nil {
			t.Fatal(err)
		}
		for _, image := range []string{"d0.1.qcow2", "d1.1.qcow2"} {
			chain, err := Open(filepath.Join(dir, image), encryption.Keys{})
			if err != nil {
				t.Fatal(err)
			}
			got := chain.Time()
			chain.Close()
			if c.kept && !got.Equal(c.reported) || !c.kept && (got.Before(began) || got.After(time.Now())) {
				t.Errorf("%s: %s is dated %v, and the process reported %v", name, image, got, c.reported)
			}
		}
	}
}
