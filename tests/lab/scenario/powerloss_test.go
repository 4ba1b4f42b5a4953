package scenario

import (
	"context"
	"testing"
)

// Files that were written with fsync are there on the new primary, and once more after that host alone has started cold.
func TestFilesOutliveTheirHost(t *testing.T) {
	s := newStage(t, options{})
	w := s.startWriter()
	w.more(60)
	_, survivor := s.pullPlug()
	w.more(60)
	s.check(w.acknowledged())
	w.more(20)

	// Now the host that was the replica loses power too, and comes back alone.
	s.must("the plug of "+survivor.Name+" is pulled", survivor.PowerCut())
	files := w.acknowledged()
	s.coldStart(survivor)
	s.check(files)
}

// Both hosts lose power at once. The guest starts again from the disk of the last primary, and has all that it has
// acknowledged.
func TestPowerLossOfBothHosts(t *testing.T) {
	s := newStage(t, options{})
	s.databaseUp()
	w := s.startWriter()
	l := s.startLoad()
	l.more(60)
	w.more(30)
	primary, replicaHost := s.hosts()
	// The replica first: what it has not yet written to its disk is lost as well, and the primary keeps running briefly
	// between the two cuts.
	if err := replicaHost.PowerCut(); err != nil {
		t.Fatal(err)
	}
	s.must("the plugs of both hosts are pulled", primary.PowerCut())
	files := w.acknowledged()

	s.coldStart(primary, replicaHost)
	s.databaseUp()
	// The server has forgotten the connections, and resets them as soon as pgbench sends something.
	<-l.over
	s.step("pgbench has seen its connections break")
	s.check(files)
	ctx, cancel := context.WithTimeout(s.Context(), 2*waitTimeout)
	defer cancel()
	l.check(ctx)
	s.amcheck(ctx)
	s.protected()

	again := s.startLoad()
	again.more(20)
	again.end()
	s.stopGuest()
	s.sound(s.disks())
}
