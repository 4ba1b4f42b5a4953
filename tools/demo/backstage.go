package demo

import (
	"context"
	"slices"
	"time"

	"golang.org/x/sys/unix"

	"github.com/pollux-ha/pollux/cluster/config"
	"github.com/pollux-ha/pollux/console"
	"github.com/pollux-ha/pollux/tools/testbed"
)

// Node is a machine of a Stage with its daemon.
type Node struct {
	*testbed.Machine
	Config config.Config
	// ConfigFile is where the daemon's configuration lies.
	ConfigFile string
	node       *node
}

// Node finds a machine by its name: "a" and "b" are the hosts, "w" is the witness. nil: there is none.
func (s *Stage) Node(name string) *Node {
	i := slices.IndexFunc(s.cluster.nodes(), func(n *node) bool { return n.Name == name })
	if i < 0 {
		return nil
	}
	n := s.cluster.nodes()[i]
	return &Node{Machine: n.Machine, Config: n.config, ConfigFile: n.configFile(), node: n}
}

// AddHost lets one more host join. It has no vote, and is not asked about the guest.
func (s *Stage) AddHost(ctx context.Context, name string) error {
	c := s.cluster
	ctx, cancel := context.WithTimeout(ctx, c.within(time.Minute))
	defer cancel()
	members := len(c.nodes()) + 1
	n, err := c.addNode(name, "host", byte(members), testbed.LAN, testbed.Cluster, testbed.Replication)
	if err != nil {
		return err
	}
	n.program, c.more = testbed.Program, append(c.more, n)
	if err := c.join(ctx, n, members); err != nil {
		return err
	}
	return c.await(ctx, c.witness, "to see "+name, func(s *console.ClusterStatus) bool {
		return slices.ContainsFunc(s.Members, func(m console.Member) bool { return m.Name == name && m.State == "alive" })
	})
}

// Command runs one of the program's commands as an operator on the machine would.
func (n *Node) Command(ctx context.Context, stdin string, args ...string) (string, error) {
	return n.node.command(ctx, stdin, args...)
}

// Client talks to the machine's daemon.
func (n *Node) Client() *console.Client { return n.node.client() }

// Switchover orders a guest to change sides, and again until the other host's daemon has time for it.
func (n *Node) Switchover(ctx context.Context, guest string, q console.SwitchoverRequest) error {
	return n.node.switchover(ctx, guest, q)
}

// Start starts the machine's daemon, with its power on.
func (n *Node) Start() error { return n.node.start() }

// KillDaemon kills the machine's daemon, and nothing else.
func (n *Node) KillDaemon(ctx context.Context) error { return n.node.killDaemon(ctx) }

// SignalDaemon sends the machine's daemon a signal.
func (n *Node) SignalDaemon(s unix.Signal) error {
	own, err := n.node.daemonProcess()
	if err != nil {
		return err
	}
	return n.Signal(own, s)
}

// DaemonEnd is closed when the daemon that was started last has ended.
func (n *Node) DaemonEnd() <-chan struct{} { return n.node.daemon.Over() }

// Ignore has the stage ask a machine nothing more, or again: one that can't answer would only be waited for.
func (s *Stage) Ignore(machine string, ignore bool) { s.monitor.setDown(machine, ignore) }

// Ignored says whether the stage asks a machine nothing.
func (s *Stage) Ignored(machine string) bool { return s.monitor.isDown(machine) }

// Undisturbed measures while the stage asks the daemons nothing. Nobody asks them ten times a second in use. Where all share a
// processor the answers would take a part of it, and twice as much of it while there are two hosts to ask.
func (s *Stage) Undisturbed(measure func() error) error {
	for _, name := range []string{"a", "b", "w"} {
		if !s.Ignored(name) {
			s.Ignore(name, true)
			defer s.Ignore(name, false)
		}
	}
	return measure()
}

// AwaitGuest waits until the guest is as wanted, by an answer to a question that is asked from now on.
func (s *Stage) AwaitGuest(ctx context.Context, what string, wanted func(*console.Guest) bool) (*console.Guest, error) {
	return s.monitor.await(ctx, what, wanted)
}

// AwaitVoters waits until all three machines vote and reach each other.
func (s *Stage) AwaitVoters(ctx context.Context) error {
	return s.cluster.await(ctx, s.cluster.witness, "to see all three vote", allVote)
}

// AwaitWhole waits until the guest is protected and all three machines vote and reach each other.
func (s *Stage) AwaitWhole(ctx context.Context) (*console.Guest, error) {
	if _, err := s.monitor.await(ctx, "the guest was protected", protected); err != nil {
		return nil, err
	}
	if err := s.AwaitVoters(ctx); err != nil {
		return nil, err
	}
	// The guest may have been taken over meanwhile.
	return s.monitor.await(ctx, "the guest was protected", protected)
}

// Load is a redis-benchmark with 50 clients that never stops.
type Load struct{ load *load }

// StartLoad starts one at the clients' place.
func (s *Stage) StartLoad() (*Load, error) { return StartLoad(s.Lab) }

// StartLoad is that of a Stage, for a lab without one that has a Redis server at GuestAddress.
func StartLoad(lab *testbed.Lab) (*Load, error) {
	l, err := startLoad(lab)
	if err != nil {
		return nil, err
	}
	return &Load{l}, nil
}

// Failed is why it ended, where it did so by itself.
func (l *Load) Failed() error { return l.load.failed() }

// Stop ends it. It returns what had gone wrong before.
func (l *Load) Stop() error { return l.load.stop() }
