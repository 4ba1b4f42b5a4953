package restorepoints

import (
	"context"
	"fmt"
	"slices"

	"github.com/pollux-ha/pollux/console"
	"github.com/pollux-ha/pollux/tools/demo"
	"github.com/pollux-ha/pollux/tools/testbed"
)

type fault struct {
	name         string
	inject, heal func(*demo.Node) error
}

var (
	killHost = &fault{"kill host", (*demo.Node).PowerOff, (*demo.Node).Start}
	isolate  = cut("cut all links")
	faults   = []*fault{
		killHost, killHost, isolate, isolate,
		cut("cut replication link", testbed.Replication),
		cut("cut cluster link", testbed.Cluster),
		{"kill daemon", func(n *demo.Node) error { return n.KillDaemon(context.Background()) }, (*demo.Node).Start},
	}
)

func cut(name string, networks ...testbed.Network) *fault {
	return &fault{name,
		func(n *demo.Node) error { return n.Cut(testbed.Silent, networks...) },
		func(n *demo.Node) error { return n.Reconnect(networks...) }}
}

func (r *run) inject(s step) {
	r.logf("  %s: %s", s.fault.name, s.victim)
	r.must(s.fault.inject(r.Node(s.victim)))
	r.counts.add("fault: "+s.fault.name, true)
}

// heal ends the step's fault, and waits until its victim is back in the cluster.
func (r *run) heal(s step) {
	r.logf("  heal %s", s.victim)
	r.must(s.fault.heal(r.Node(s.victim)))
	for _, name := range []string{s.victim, witness} {
		r.eventually(func(ctx context.Context) error {
			status, err := r.api(name).Status(ctx)
			if err == nil && (!status.Quorum.Healthy || status.Quorum.Reachable < status.Quorum.Voters ||
				slices.ContainsFunc(status.Members, func(m console.Member) bool { return m.State != "alive" })) {
				err = fmt.Errorf("%s misses a member: %+v", name, status.Quorum)
			}
			return err
		})
	}
}
