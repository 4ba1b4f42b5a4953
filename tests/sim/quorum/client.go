package quorum

import (
	"fmt"
	"math/rand/v2"
	"time"

	"github.com/hashicorp/raft"

	"github.com/pollux-ha/pollux/cluster/raftstate"
)

const outcomeLimit = time.Second

// client proposes, on behalf of one host's processes, what such a host could have a reason to propose, given what its
// own voter has applied. It checks no permissions: rejecting commands is the Raft state's task.
type client struct {
	c     *cluster
	v     *voter
	rng   *rand.Rand
	lives raftstate.Incarnation
	ids   int
	// last is a command whose outcome is not known: it is put again, as are some others for no good reason.
	last raftstate.Command
	// Answered and unknown outcomes.
	known, unknown, applied int
}

func newClient(c *cluster, v *voter, seed uint64) *client {
	return &client{c: c, v: v, rng: rand.New(rand.NewPCG(seed, uint64(v.name[0]))), lives: 1}
}

func (c *client) me() raftstate.ProcessID {
	return raftstate.ProcessID{Host: c.v.name, Incarnation: c.lives<<8 | raftstate.Incarnation(c.v.name[0])}
}

// run proposes until it is stopped.
func (c *client) run(stop <-chan struct{}) {
	for {
		select {
		case <-stop:
			return
		default:
			c.once()
		}
	}
}

func (c *client) once() {
	_, m := c.v.up()
	l := c.c.leader(c.v)
	if m == nil || l == nil {
		time.Sleep(time.Millisecond) // nothing to do but poll again
		return
	}
	a, _ := m.guest()
	cmd := c.next(a)
	b, err := raftstate.EncodeCommand(cmd)
	if err != nil {
		return
	}
	f := l.Apply(b, 50*time.Millisecond)
	err = outcome(f)
	if err != nil || !c.c.n.reach(c.v.addr(), c.leaderAddr()) {
		c.unknown++
		c.last = cmd
		return
	}
	c.last = raftstate.Command{}
	v, ok := f.Response().(raftstate.Verdict)
	if !ok {
		return
	}
	c.known++
	if v.Applied {
		c.applied++
	}
	if v.Index == f.Index() { // a duplicate's verdict names the index of the first
		c.c.r.answered(cmd, v)
	}
}

// outcome is an entry's, unknown where there is none for long: the library forgets to answer for entries that were about
// to be applied when their leader was shut down.
func outcome(f raft.Future) error {
	done := make(chan error, 1)
	go func() { done <- f.Error() }()
	limit := time.NewTimer(outcomeLimit)
	defer limit.Stop()
	select {
	case err := <-done:
		return err
	case <-limit.C:
		return errLost
	}
}

// nothing is an entry that changes nothing.
func nothing() []byte {
	b, err := raftstate.EncodeCommand(raftstate.Command{Kind: raftstate.NoOp, ID: "nothing"})
	if err != nil {
		panic(err)
	}
	return b
}

func (c *client) leaderAddr() raft.ServerAddress {
	if r, _ := c.v.up(); r != nil {
		at, _ := r.LeaderWithID()
		return at
	}
	return c.v.addr()
}

// next is the next command: as a rule one that makes sense here, now and then any.
func (c *client) next(a raftstate.Assignment) raftstate.Command {
	if c.last.ID != "" && c.rng.IntN(4) != 0 {
		return c.last
	}
	c.ids++
	cmd := raftstate.Command{Guest: guestName, ID: fmt.Sprintf("%s-%d", c.v.name, c.ids), Term: a.Term, By: c.me()}
	if a.Guest == "" {
		spec := raftstate.Spec{Hosts: []string{"a", "b"}, Kernel: "builtin:ledger", MemoryBytes: 64 << 20, CPUs: 1, Disks: []raftstate.DiskSpec{{SizeBytes: 1 << 20}}}
		cmd.Kind, cmd.ID, cmd.Spec, cmd.Desired = raftstate.Create, "create", &spec, raftstate.DesiredRunning
		return cmd
	}
	if c.rng.IntN(40) == 0 {
		c.lives++ // the process has died; its successor is another
		cmd.By = c.me()
	}
	other := raftstate.ProcessID{Host: "a", Incarnation: c.lives<<8 | 'a'}
	if c.v.name == "a" {
		other = raftstate.ProcessID{Host: "b", Incarnation: c.lives<<8 | 'b'}
	}
	pick := func(kinds ...raftstate.Kind) raftstate.Kind { return kinds[c.rng.IntN(len(kinds))] }
	switch {
	case c.rng.IntN(20) == 0:
		cmd.Kind = pick(raftstate.Start, raftstate.Stop, raftstate.Protect, raftstate.Promote, raftstate.GoSolo, raftstate.Surrender, raftstate.Switchover, raftstate.Cancel, raftstate.Mark, raftstate.Disclaim, raftstate.Confirm)
	case a.Mode == raftstate.Stopped:
		cmd.Kind = raftstate.Start
	case a.Primary == cmd.By && a.Mode == raftstate.Solo:
		cmd.Kind = pick(raftstate.Protect, raftstate.Protect, raftstate.Protect, raftstate.Mark, raftstate.Mark, raftstate.GoSolo, raftstate.Confirm)
	case a.Primary == cmd.By:
		cmd.Kind = pick(raftstate.GoSolo, raftstate.Switchover, raftstate.Switchover, raftstate.Cancel, raftstate.Surrender, raftstate.Confirm)
	case a.Primary.Host == c.v.name || a.Replica.Host == c.v.name && a.Replica != cmd.By:
		cmd.Kind, cmd.NoMarker = raftstate.Disclaim, true
		if cmd.By = a.Primary; a.Primary.Host != c.v.name {
			cmd.By = a.Replica
		}
		if a.IsGone(cmd.By) {
			cmd.Kind, cmd.By, cmd.NoMarker, cmd.MarkerTerm = raftstate.Start, c.me(), false, a.CurrentDisk.Term
		}
	case a.Replica == cmd.By:
		cmd.Kind = raftstate.Promote
	default:
		cmd.Kind, cmd.MarkerTerm = raftstate.Start, a.CurrentDisk.Term
	}
	cmd.Other, cmd.Epoch = other, a.Base+raftstate.Epoch(c.rng.IntN(3))
	return cmd
}
