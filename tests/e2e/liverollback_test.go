package e2e

import (
	"os"
	"os/exec"
	"path/filepath"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/pollux-ha/pollux/cluster/raftstate"
	"github.com/pollux-ha/pollux/console"
	"github.com/pollux-ha/pollux/storage/volume"
)

// Storage is rolled back while its host stays up, in place or by putting other files there, or is emptied. The guest loses no
// acknowledged write, the copy is not backed up, and a resync repairs it.
func TestLiveRollback(t *testing.T) {
	inPlace := func(old, dir string) error { return exec.Command("cp", "-a", old+"/.", dir).Run() }
	exchange := func(old, dir string) error {
		return unix.Renameat2(unix.AT_FDCWD, old, unix.AT_FDCWD, dir, unix.RENAME_EXCHANGE)
	}
	empty := func(_, dir string) error { return os.RemoveAll(filepath.Join(dir, volume.Guests)) }
	for _, mode := range []raftstate.OutputMode{raftstate.Checkpoints, raftstate.AlwaysLockstep, raftstate.Mirror} {
		t.Run(string(mode), func(t *testing.T) {
			if !session(t) {
				return
			}
			a := newAccidents(t, mode)
			for _, c := range []struct {
				onPrimary bool
				restore   func(old, dir string) error
			}{{false, inPlace}, {true, inPlace}, {false, exchange}, {false, empty}} {
				before := a.protected()
				victim := map[bool]string{true: before.Primary, false: before.Replica}[c.onPrimary]
				old := a.copyOf(victim)
				a.writeAfter(victim, old)
				a.must(c.restore(old, a.storage(victim, "bulk")))
				a.backsUpNothingOld(victim)
				a.until("a new replica on "+victim, func(g *console.Guest) bool {
					return g.Assignment.Mode == raftstate.Protected && g.Replica == victim && g.Assignment.Replica != before.Assignment.Replica
				})
				if a.protected(); mode == raftstate.Mirror && c.onPrimary {
					a.reconnect()
				}
				a.serves()
				if !a.backsUpNothingOld(victim) {
					t.Fatalf("the repaired copy on %s makes no backup", victim)
				}
			}
			a.failOver(a.protected().Primary)
			a.continues()
		})
	}
}
