package member

import (
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/pollux-ha/pollux/cluster/alarms"
	"github.com/pollux-ha/pollux/cluster/backup/restorepoint"
	"github.com/pollux-ha/pollux/console"
	"github.com/pollux-ha/pollux/tests/crash/shim"
)

// The file server fails for longer than reads are retried.
func TestABackupIsUnavailableDuringAnOutage(t *testing.T) {
	t.Parallel()
	server, dir := shim.Mount(t)
	ctx, m, s := t.Context(), newMachine(t, "a"), spec()
	m.cfg.Files.Dumps = []string{dir}
	a := loneSite{machine: m}
	a.ok(Init(a.cfg))
	a.start()
	a.catchesUp()
	s.Hosts, s.Disks[0].SizeBytes = []string{"a"}, 1<<20
	a.make("g", s, runsOn("a"))
	a.halts("g")
	a.ok(nil, os.WriteFile(filepath.Join(a.cfg.GuestDir("g"), "disk0.raw"), append([]byte("chart"), make([]byte, 1<<20-5)...), 0o600))

	server.Break(func(c shim.Call) syscall.Errno {
		if c.Kind == 0 && strings.HasPrefix(filepath.Base(c.Name), "1-") { // the disk's data
			return syscall.EHOSTDOWN
		}
		return 0
	})
	a.ok(a.client.Backup(ctx, "g", console.BackupRequest{Directory: dir, Series: true}))
	a.points(restorepoint.Unavailable)
	a.siteAlarm(alarms.RestorePointUnreadable, "host is down")

	server.Break(nil)
	a.does(a.client.Restore(ctx, "g", console.RestoreRequest{At: time.Now(), As: "copy"}))
	a.diskHolds("copy", "chart")
	a.points(restorepoint.Good)
}
