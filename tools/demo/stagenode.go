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
	// ConfigFile is the path of the daemon's configuration.
	ConfigFile string
	node       *node
}

// Node returns the machine with the given name, or nil if there is none. "a" and "b" are the hosts, "w" is the witness.
func (s *Stage) Node(name string) *Node {
	i := slices.IndexFunc(s.cluster.nodes(), func(n *node) bool { return n.Name == name })
	if i < 0 {
		return nil
	}
	n := s.cluster.nodes()[i]
	return &Node{Machine: n.Machine, Config: n.config, ConfigFile: n.configFile(), node: n}
}

// AddHost joins another host to the cluster. It is not a voter, and is not polled for the guest's status.
func (s *Stage) AddHost(ctx context.Context, name string) error {
	c := s.cluster
	ctx, cancel := context.WithTimeout(ctx, c.timeout(time.Minute))
	defer cancel()
	members := len(c.nodes()) + 1
	n, err := c.addNode(name, "host", byte(members), testbed.LAN, testbed.Cluster, testbed.Replication)
	if err != nil {
		return err
	}
	n.binary, c.extraHosts = testbed.Binary, append(c.extraHosts, n)
	if err := c.join(ctx, n, members); err != nil {
		return err
	}
	return c.await(ctx, c.witness, "to see "+name, func(s *console.ClusterStatus) bool {
		return slices.ContainsFunc(s.Members, func(m console.Member) bool { return m.Name == name && m.State == "alive" })
	})
}

// Command runs a pollux command on the machine, as an operator would.
func (n *Node) Command(ctx context.Context, stdin string, args ...string) (string, error) {
	return n.node.command(ctx, stdin, args...)
}

// Client returns a client for the machine's daemon.
func (n *Node) Client() *console.Client { return n.node.client() }

// Switchover requests a switchover of guest, and retries while the other host's daemon is unavailable.
func (n *Node) Switchover(ctx context.Context, guest string, q console.SwitchoverRequest) error {
	return n.node.switchover(ctx, guest, q)
}

// Start powers the machine on if necessary, and starts its daemon.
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

// DaemonDone returns a channel that is closed when the most recently started daemon has exited.
func (n *Node) DaemonDone() <-chan struct{} { return n.node.daemon.Done() }

// Ignore stops or resumes polling a machine. Polling one that cannot answer would only cause waits.
func (s *Stage) Ignore(machine string, ignore bool) { s.monitor.setDown(machine, ignore) }

// Ignored reports whether polling of the machine is stopped.
func (s *Stage) Ignored(machine string) bool { return s.monitor.isDown(machine) }

// Undisturbed calls measure with status polling stopped. Production daemons are not polled ten times a second. On a
// shared CPU the replies would skew the measurement, and twice as much with two hosts as with one.
func (s *Stage) Undisturbed(measure func() error) error {
	for _, name := range []string{"a", "b", "w"} {
		if !s.Ignored(name) {
			s.Ignore(name, true)
			defer s.Ignore(name, false)
		}
	}
	return measure()
}

// AwaitGuest waits until wanted accepts a status of the guest that was requested after this call.
func (s *Stage) AwaitGuest(ctx context.Context, what string, wanted func(*console.Guest) bool) (*console.Guest, error) {
	return s.monitor.await(ctx, what, wanted)
}

// AwaitVoters waits until all three machines are voters and reachable.
func (s *Stage) AwaitVoters(ctx context.Context) error {
	return s.cluster.await(ctx, s.cluster.witness, "to see all three vote", allVote)
}

// AwaitHealthy waits until the guest is protected and all three machines are voters and reachable.
func (s *Stage) AwaitHealthy(ctx context.Context) (*console.Guest, error) {
	if _, err := s.monitor.await(ctx, "the guest was protected", protected); err != nil {
		return nil, err
	}
	if err := s.AwaitVoters(ctx); err != nil {
		return nil, err
	}
	// The guest may have failed over meanwhile.
	return s.monitor.await(ctx, "the guest was protected", protected)
}

// Load is a redis-benchmark with 50 clients that runs until it is stopped.
type Load struct{ load *load }

// StartLoad starts a Load in the clients' network namespace.
func (s *Stage) StartLoad() (*Load, error) { return StartLoad(s.Lab) }

// StartLoad is like Stage.StartLoad, for any lab with a Redis server at GuestAddress.
func StartLoad(lab *testbed.Lab) (*Load, error) {
	l, err := startLoad(lab)
	if err != nil {
		return nil, err
	}
	return &Load{l}, nil
}

// Failed returns an error if the load has exited on its own.
func (l *Load) Failed() error { return l.load.failed() }

// Stop stops the load and returns any earlier failure.
func (l *Load) Stop() error { return l.load.stop() }
