package scenario

import (
	"context"
	"slices"
	"testing"

	"github.com/pollux-ha/pollux/console"
	"github.com/pollux-ha/pollux/tests/lab"
	"github.com/pollux-ha/pollux/tools/demo"
)

// A Debian guest with two vCPUs serves PostgreSQL over TLS through a power cut of each host, each while the second copy runs.
func TestPostgresInLockstep(t *testing.T) {
	s := newStage(t, options{cpus: 2, upkeep: true, lockstep: true})
	s.spent = true
	first, dead := s.cutInLockstep()
	// Under load an emulated host's clock falls so far behind that the other members take it for lost. So the resync runs without load.
	s.back(dead)
	s.protected()
	second, _ := s.cutInLockstep()

	ctx, cancel := context.WithTimeout(s.Context(), 3*waitTimeout)
	defer cancel()
	second.check(ctx)
	// Crash recovery sees only what has reached the mirrored disk.
	s.must("the guest is powered off", s.cluster.Stop(ctx, guestName, true))
	s.startGuest()
	first.check(ctx)
	second.check(ctx)
}

// cutInLockstep runs a load, cuts the primary's power once replies leave by agreement, and checks the survivor's record
// of the failover.
func (s *stage) cutInLockstep() (*load, *lab.Host) {
	s.Helper()
	l := s.startLoad()
	l.more(10)
	ctx, cancel := context.WithTimeout(s.Context(), waitTimeout)
	defer cancel()
	_, err := s.cluster.Wait(ctx, guestName, "has agreed replies", func(g *console.Guest) bool {
		return slices.ContainsFunc(g.Processes, func(p console.Process) bool { return demo.InLockstep(p.Status) && p.Status.Lockstep.Agreed >= 10 })
	})
	s.must("both copies have sent the same replies", err)
	dead, alive := s.pullPlug()
	l.more(10)
	l.end()
	// Each host takes over once, so there is one such record.
	s.eventually("the second copy was running at the cut", func(ctx context.Context) error {
		_, err := alive.Exec(ctx, "grep", `"kind":"takeover".*"second_copy":true`, lab.StateDir+"/events.jsonl")
		return err
	})
	return l, dead
}
