package scenario

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/pollux-ha/pollux/cluster/ipc"
	"github.com/pollux-ha/pollux/cluster/raftstate"
	"github.com/pollux-ha/pollux/console"
	"github.com/pollux-ha/pollux/tests/lab"
)

// A mirrored PostgreSQL keeps every acknowledged transaction through five power cuts and an isolated primary.
func TestPostgresOnAMirror(t *testing.T) {
	s := newStage(t, options{image: minimalPostgres, memory: 160})
	s.spent = true
	var loads []*load
	for i, round := range []struct {
		name     string
		before   func()
		restarts bool // otherwise that depends on how far the change of mode has come
	}{
		{"during the change to mirror", func() { s.setMode(raftstate.Mirror) }, false},
		{"while mirrored", func() {}, true},
		{"during the change to checkpoints", func() { s.setMode(raftstate.Checkpoints); s.copyingMemory() }, false},
		{"after a live switchover", func() { s.pollux("guest", "switchover", guestName, "--wait", "10m"); s.protected() }, true},
		{"while mirrored again", func() { s.setMode(raftstate.Checkpoints); s.protected(); s.setMode(raftstate.Mirror); s.protected() }, true},
	} {
		s.Log("power cut " + round.name)
		l := s.startLoad()
		l.more(20)
		if round.before(); round.restarts {
			l.more(20) // with the connections from before
		}
		dead, _ := s.pullPlug()
		if restarted := l.endAfterFailover(); round.restarts && !restarted {
			s.Error("the failover is not recorded as a restart")
		}
		loads = append(loads, l)
		s.setMode(raftstate.Mirror)
		s.back(dead)
		if s.protected(); i == 0 {
			s.isolatePrimary()
		}
	}
	for _, l := range loads {
		l.check(s.Context())
	}
}

// A fault-tolerant PostgreSQL loses its primary while a new replica gets its memory.
func TestPostgresRestartsDuringMemoryCopy(t *testing.T) {
	s := newStage(t, options{image: minimalPostgres, memory: 160})
	s.spent = true
	l := s.startLoad()
	l.more(20)
	_, replica := s.hosts()
	s.pollux("fault", "inject", "process", guestName, "--host", "replica", "--yes")
	s.must("the link is limited", replica.Limit(lab.Replication, "8mbit"))
	_, err := s.cluster.Wait(s.Context(), guestName, "is mirrored", func(g *console.Guest) bool { return g.State == ipc.ModeMirrored })
	s.must("the new replica has the disks", err)
	s.copyingMemory()
	l.more(20)
	if s.pullPlug(); !l.endAfterFailover() {
		s.Error("the failover is not recorded as a restart")
	}
}

func (s *stage) setMode(m raftstate.OutputMode) { s.pollux("guest", "mode", guestName, string(m)) }

func (s *stage) copyingMemory() {
	_, err := s.cluster.Wait(s.Context(), guestName, "has its memory copied", func(g *console.Guest) bool {
		return g.Assignment.FaultTolerant() || slices.ContainsFunc(g.Processes, func(p console.Process) bool {
			return p.Status != nil && p.Status.Mode == ipc.ModeMirrored && p.Status.SyncDone > 0
		})
	})
	s.must("the memory is being copied", err)
}

// endAfterFailover stops pgbench and checks the ledger. Only a restart may have cost connections.
func (l *load) endAfterFailover() (restarted bool) {
	s := l.s
	g, err := s.cluster.Status(s.Context(), guestName)
	s.must("the status is known", err)
	if restarted = g.Assignment.Restarts(); restarted {
		s.databaseUp()
		select {
		case <-l.over:
		case <-time.After(waitTimeout):
			s.Fatal("pgbench has kept a connection through a restart")
		}
	} else {
		l.more(20)
		l.end()
	}
	s.step("restarted: %v", restarted)
	l.check(s.Context())
	return restarted
}

// isolatePrimary cuts the primary off from the cluster and leaves it on the clients' network. Its guest keeps running,
// and its output must not reach clients.
func (s *stage) isolatePrimary() {
	ctx, cancel := context.WithTimeout(s.Context(), 3*waitTimeout)
	defer cancel()
	reader := s.client.Command(ctx, "psql", "-X", "-q", "-A", "-t", "-d", s.database())
	queries, errIn := reader.StdinPipe()
	out, errOut := reader.StdoutPipe()
	s.must("a reader connects", errors.Join(errIn, errOut, reader.Start()))
	defer func() { cancel(); _ = reader.Wait() }() // it fails with its connection
	const query = "SELECT count(*) FROM ledger;"
	rows := bufio.NewScanner(out)
	if fmt.Fprintln(queries, query); !rows.Scan() {
		s.Fatal("the reader gets no answer")
	}
	l := s.startLoad()
	l.more(20)

	old, next := s.hosts()
	s.must(old.Name+" is isolated", errors.Join(old.Cut(lab.Control), old.Cut(lab.Replication)))
	frames := func(direction string) string { // a tap receives what its guest sends; pxp and pxv are the daemon's own
		return s.onHost(old, "cat /sys/class/net/px[!pv]*/statistics/"+direction+"_packets")
	}
	sent := frames("rx")
	for before := ""; sent != before; { // output that was acknowledged before the cut may still be leaving
		before, sent = sent, frames("rx")
	}
	received := frames("tx")
	fmt.Fprintln(queries, query)
	queries.Close()

	s.runsOn(next)
	l.endAfterFailover()
	after := s.startLoad()
	after.more(20)
	if frames("rx") != sent || frames("tx") == received {
		s.Error("the isolated guest should have received frames and sent none")
	}
	s.must(old.Name+" is connected again", errors.Join(old.Reconnect(lab.Control), old.Reconnect(lab.Replication)))
	s.protected()
	after.more(20)
	after.end()
	after.check(ctx)
	if rows.Scan() {
		s.Errorf("stale read: the isolated primary has answered %q", rows.Text())
	}
}
