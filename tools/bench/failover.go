package bench

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/pollux-ha/pollux/tools/demo"
)

// failover describes a fault whose failover time is measured.
type failover struct {
	fault  demo.Fault
	about  string
	target float64 // milliseconds
}

var failovers = []failover{
	{demo.Kill, "the process that runs the guest is killed", 30},
	{demo.Power, "the host loses its power", 150},
	{demo.Hang, "the host stands still", 150},
	{demo.Isolate, "the host is cut off from everyone", 150},
	{demo.Link, "the replication link is cut", 150},
	{demo.Memory, "a page of memory that is nowhere else is damaged, and the guest surrendered", 20},
}

// failovers measures how long clients wait for a reply after a fault (P4). The demo runs the rounds and checks the
// clients' history for consistency.
func (b *bench) failovers(ctx context.Context, t failover) error {
	result, err := demo.Run(ctx, demo.Options{Fault: t.fault, Rounds: b.count(12, 5)}, b.progress)
	if result == nil {
		return err
	}
	for _, r := range failoverRows(t, result) {
		b.add(r)
	}
	switch {
	case err != nil || result.Good():
	case result.Error != "":
		err = errors.New(result.Error)
	default:
		err = fmt.Errorf("the consistency check failed or is incomplete: %d acknowledged writes lost, %d connections reset, %d stale reads, history linearizable: %v, %v",
			result.LostWrites, result.Resets, result.StaleReads, result.Linearizable, result.Findings)
	}
	return errors.Join(err, context.Cause(ctx))
}

// failoverRows groups the failovers by where the Raft leader was, and whether an election was needed.
func failoverRows(t failover, result *demo.Result) []Row {
	type kind struct {
		name   string
		target bool
		took   samples
		split  phases
	}
	kinds := []*kind{
		{name: "leader on the witness", target: true, split: phases{}},
		{name: "leader on the other host", split: phases{}},
		{name: "with an election", split: phases{}},
	}
	for _, s := range result.Strikes {
		if !s.HitPrimary || s.FailoverMs == 0 || s.Error != "" {
			continue
		}
		k := kinds[1]
		switch s.RaftLeader {
		case "w":
			k = kinds[0]
		case s.Host:
			// A leader stays leader if only its replication link or its guest fails.
			if t.fault != demo.Link && t.fault != demo.Kill && t.fault != demo.Memory {
				k = kinds[2]
			}
		}
		k.took.add(s.WaitMs)
		rest := time.Duration(s.WaitMs * float64(time.Millisecond))
		for name, us := range s.PhasesUs {
			d := time.Duration(us * float64(time.Microsecond))
			k.split.add(name, d)
			rest -= d
		}
		if len(s.PhasesUs) > 0 {
			k.split.add("the rest", max(rest, 0))
		}
	}
	var rows []Row
	for _, k := range kinds {
		if len(k.took) == 0 && !k.target {
			continue
		}
		r := row("P4", t.about+", "+k.name, "ms", k.took).split(k.split).
			withNote("the longest wait of any client, including %d that together ask once per millisecond; seed %d, %d acknowledged writes, %d lost, %d connections reset; phases: "+
				"detection since the primary's last heartbeat, Raft, resuming the guest, first outgoing frame, and the remainder", demo.PingConnections, result.Seed, result.Acknowledged, result.LostWrites, result.Resets)
		if k.target {
			r = r.atMost(t.target)
		}
		rows = append(rows, r)
	}
	return rows
}
