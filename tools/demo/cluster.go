package demo

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/pelletier/go-toml/v2"

	"github.com/pollux-ha/pollux/cluster/config"
	"github.com/pollux-ha/pollux/cluster/raftstate"
	"github.com/pollux-ha/pollux/console"
	"github.com/pollux-ha/pollux/tools/testbed"
)

// The guest.
const (
	guestName    = "ledger"
	guestAddress = "10.77.0.10:6379"
)

// StrictVariable names an environment variable that makes data planes exit on any system call that they are not known
// to need (dataplane.strict). Tests use it to find calls missing from the filter.
const StrictVariable = "POLLUX_DEMO_STRICT"

// SilenceVariable names an environment variable with the default for Options.Silence. It is for machines, especially
// emulated ones, that often stall for longer than the default silence timeout.
const SilenceVariable = "POLLUX_DEMO_SILENCE"

// cluster is two hosts and a witness in a lab.
type cluster struct {
	journalBytes int64

	lab        *testbed.Lab
	hosts      [2]*node
	witness    *node
	extraHosts []*node              // hosts that joined later
	mode       raftstate.OutputMode // of the guest
	logLevel   string
	timeouts   map[string]string
	minTimeout time.Duration // lower bound for the timeouts of waits
	silence    time.Duration // 0 for the default timeouts
	logf       func(format string, a ...any)
}

// timeout returns the timeout for a step that takes at most d on real hardware.
func (c *cluster) timeout(d time.Duration) time.Duration { return max(d, c.minTimeout) }

// pollPause returns the pause after a status request with the duration took. On an emulated host requests take longer
// than their interval and would starve the daemons, so they are limited to a quarter of the time. With the default
// timeouts, which measurements use, the interval is unchanged.
func (c *cluster) pollPause(interval, took time.Duration) time.Duration {
	return max(interval-took, min(3*took, c.silence))
}

// requestTimeout bounds one status request. The daemon may itself be waiting for another one that has just died.
func (c *cluster) requestTimeout() time.Duration { return max(3*time.Second, c.minTimeout/30) }

// node is a machine with its daemon.
type node struct {
	*testbed.Machine
	role   string // "host" or "witness"
	binary string
	config config.Config
	daemon *testbed.Task
}

// configFile returns the path of the node's configuration.
func (n *node) configFile() string { return filepath.Join(n.Dir, "pollux.toml") }

func (n *node) client() *console.Client { return console.NewClient(n.config.Socket()) }

// newCluster adds the machines to the lab and writes their configurations. logf receives every step, and long waits.
func newCluster(l *testbed.Lab, o Options, logf func(format string, a ...any)) (*cluster, error) {
	c := &cluster{lab: l, mode: o.Mode, logLevel: "info", timeouts: make(map[string]string), minTimeout: o.MinTimeout, logf: logf}
	if o.Verbose {
		c.logLevel = "debug"
	}
	silence := o.Silence
	var err error
	if v := os.Getenv(SilenceVariable); silence == 0 && v != "" {
		if silence, err = time.ParseDuration(v); err != nil {
			return nil, fmt.Errorf("%s: %w", SilenceVariable, err)
		}
	}
	if silence > 0 {
		c.setSilence(silence)
	}
	c.journalBytes = o.JournalBytes
	if o.Standby > 0 {
		c.timeouts["standby"] = o.Standby.String()
	}
	networks := []testbed.Network{testbed.LAN, testbed.Cluster, testbed.Replication}
	if o.SpareLink {
		networks = append(networks, testbed.Spare)
	}
	for i, name := range []string{"a", "b"} {
		if c.hosts[i], err = c.addNode(name, "host", byte(i+1), networks...); err != nil {
			return nil, err
		}
	}
	if c.witness, err = c.addNode("w", "witness", 3, testbed.Cluster); err != nil {
		return nil, err
	}
	for _, n := range c.nodes() {
		n.binary = cmp.Or(o.Binaries[n.Name], testbed.Binary)
	}
	return c, nil
}

// setSilence sets how long a member may be silent before it counts as failed, and scales the other timeouts to match.
// Otherwise voters that stall for a second would elect a new leader each time, and Raft would commit nothing.
func (c *cluster) setSilence(silence time.Duration) {
	c.silence = silence
	raft := max(config.DefaultRaftHeartbeat.D(), silence)
	for name, d := range map[string]time.Duration{
		"silence": silence, "stream_heartbeat": min(silence/4, max(25*time.Millisecond, silence/15)),
		"raft_heartbeat": raft, "raft_election": raft, "raft_lease": raft * 4 / 5,
		"propose": max(config.DefaultPropose.D(), min(10*silence, 10*time.Second)),
	} {
		c.timeouts[name] = d.String()
	}
	c.minTimeout = max(c.minTimeout, min(150*silence, 150*time.Second))
}

func (c *cluster) addNode(name, role string, number byte, networks ...testbed.Network) (*node, error) {
	m, err := c.lab.AddMachine(name, number, networks...)
	if err != nil {
		return nil, err
	}
	n := &node{Machine: m, role: role}
	address := testbed.Cluster.Address(number).String()
	n.config = config.Config{
		Name:           name,
		StateDir:       filepath.Join(m.Dir, "state"),
		RunDir:         filepath.Join(m.Dir, "run"),
		ClusterAddress: address + ":7700",
		GossipAddress:  address + ":7701",
		Log:            config.Log{Level: c.logLevel},
	}
	// Write only what an operator would; everything else has a default.
	file := map[string]any{
		"name": name, "state_dir": n.config.StateDir, "run_dir": n.config.RunDir,
		"cluster_address": n.config.ClusterAddress, "gossip_address": n.config.GossipAddress,
		"log": map[string]string{"level": c.logLevel},
		// The same hosts fail repeatedly here, and must not be quarantined for it.
		"flapping": map[string]bool{"off": true},
	}
	if len(c.timeouts) > 0 {
		file["timeouts"] = c.timeouts
	}
	if strict := os.Getenv(StrictVariable) != ""; strict || c.journalBytes != 0 {
		file["dataplane"] = struct {
			Strict       bool  `toml:"strict"`
			JournalBytes int64 `toml:"journal_bytes,omitempty"`
		}{strict, c.journalBytes}
	}
	if role == "host" {
		links := []string{testbed.Replication.Address(number).String()}
		if slices.Contains(networks, testbed.Spare) {
			links = append(links, testbed.Spare.Address(number).String())
		}
		file["replication_addresses"] = links
		file["bridges"] = map[string]string{"lan": "br0"}
	}
	b, err := toml.Marshal(file)
	if err != nil {
		return nil, fmt.Errorf("write the configuration of %s: %w", name, err)
	}
	if err := os.WriteFile(n.configFile(), b, 0o600); err != nil {
		return nil, fmt.Errorf("write the configuration of %s: %w", name, err)
	}
	return n, nil
}

// nodes returns all nodes.
func (c *cluster) nodes() []*node {
	return append([]*node{c.hosts[0], c.hosts[1], c.witness}, c.extraHosts...)
}

// host finds a host by its name.
func (c *cluster) host(name string) (*node, error) {
	for _, n := range c.hosts {
		if n.Name == name {
			return n, nil
		}
	}
	return nil, fmt.Errorf("no such host %q", name)
}

// other returns the host that is not n.
func (c *cluster) other(n *node) *node {
	if c.hosts[0] == n {
		return c.hosts[1]
	}
	return c.hosts[0]
}

// command runs a pollux command on the node, as an operator would.
func (n *node) command(ctx context.Context, stdin string, args ...string) (string, error) {
	out, err := n.Exec(ctx, stdin, n.binary, append([]string{"--socket", n.config.Socket()}, args...)...)
	if err != nil {
		return out, errors.New(strings.ReplaceAll(err.Error(), n.binary+" --socket "+n.config.Socket(), "pollux"))
	}
	return out, nil
}

// start powers the node on if necessary, and starts its daemon.
func (n *node) start() error {
	if !n.On() {
		if err := n.PowerOn(); err != nil {
			return err
		}
	}
	t, err := n.Run("daemon.log", n.binary, n.role, "--config", n.configFile())
	if err != nil {
		return err
	}
	n.daemon = t
	return nil
}

// daemonProcess returns the daemon's PID in the node's PID namespace.
func (n *node) daemonProcess() (int, error) {
	processes, err := n.Processes()
	if err != nil {
		return 0, err
	}
	for _, p := range processes {
		if len(p.Argv) > 1 && p.Argv[1] == n.role {
			return p.NSPID, nil
		}
	}
	return 0, fmt.Errorf("member %s has no daemon", n.Name)
}

// killDaemon kills the node's daemon, and nothing else.
func (n *node) killDaemon(ctx context.Context) error {
	own, err := n.daemonProcess()
	if err != nil {
		return err
	}
	return n.Kill(ctx, own)
}

// logTail returns the last lines of the daemon's log, for an error message.
func (n *node) logTail() string {
	b, err := os.ReadFile(filepath.Join(n.Dir, "daemon.log"))
	if err != nil {
		return err.Error()
	}
	lines := strings.Split(strings.TrimSpace(string(b)), "\n")
	return strings.Join(lines[max(0, len(lines)-5):], "\n")
}

// bootstrap creates the cluster as an operator would: init on the first host, then a token and a join for each other
// machine.
func (c *cluster) bootstrap(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, c.timeout(time.Minute))
	defer cancel()
	first := c.hosts[0]
	c.logf("host a: pollux init")
	if _, err := first.command(ctx, "", "init", "--config", first.configFile()); err != nil {
		return err
	}
	if err := first.start(); err != nil {
		return err
	}
	if err := c.await(ctx, first, "to lead its own cluster", func(s *console.ClusterStatus) bool { return s.Quorum.Healthy }); err != nil {
		return err
	}
	for i, n := range []*node{c.witness, c.hosts[1]} {
		if err := c.join(ctx, n, i+2); err != nil {
			return err
		}
	}
	// A cluster of two has only one voter, because a second would only add a point of failure.
	if err := c.await(ctx, first, "to have three voters", allVote); err != nil {
		return err
	}
	// Inject faults into the cluster's usual state, in which the witness is the leader.
	return c.await(ctx, first, "to hand leadership to the witness", func(s *console.ClusterStatus) bool {
		return s.Leader == c.witness.Name
	})
}

// join adds n to the cluster, and waits until it has the given number of members.
func (c *cluster) join(ctx context.Context, n *node, members int) error {
	first := c.hosts[0]
	c.logf("%s %s: pollux join, with a token from host a", n.role, n.Name)
	token, err := first.command(ctx, "", "token", n.Name, "--role", n.role)
	if err != nil {
		return err
	}
	if _, err := n.command(ctx, token, "join", "--config", n.configFile(), "--token-file", "-"); err != nil {
		return err
	}
	if err := n.start(); err != nil {
		return err
	}
	return c.await(ctx, first, "to discover "+n.Name, func(s *console.ClusterStatus) bool { return s.Quorum.Healthy && len(s.Members) == members })
}

// allVote reports whether all three members are voters and reachable.
func allVote(s *console.ClusterStatus) bool {
	return s.Quorum.Healthy && s.Quorum.Voters == 3 && s.Quorum.Reachable == 3
}

// await polls n for the cluster's status until wanted accepts it.
func (c *cluster) await(ctx context.Context, n *node, what string, wanted func(*console.ClusterStatus) bool) error {
	ctx, cancel := c.bounded(ctx)
	defer cancel()
	last := errors.New("none yet")
	var mu sync.Mutex // guards last
	defer logWhileWaiting(c.logf, func() string {
		mu.Lock()
		defer mu.Unlock()
		return fmt.Sprintf("for %s %s; last response: %v", n.Name, what, last)
	})()
	for {
		began := time.Now()
		reqCtx, cancel := context.WithTimeout(ctx, c.requestTimeout())
		s, err := n.client().Status(reqCtx)
		cancel()
		if err == nil {
			if wanted(s) {
				return nil
			}
			err = fmt.Errorf("%d voters, %d reachable, leader %q", s.Quorum.Voters, s.Quorum.Reachable, s.Leader)
		}
		mu.Lock()
		last = err
		mu.Unlock()
		for _, n := range c.nodes() {
			if n.daemon == nil {
				continue
			}
			select {
			case <-n.daemon.Done():
				return fmt.Errorf("the daemon of %s exited (%s):\n%s", n.Name, n.daemon.ExitStatus(), n.logTail())
			default:
			}
		}
		select {
		case <-time.After(c.pollPause(50*time.Millisecond, time.Since(began))):
		case <-ctx.Done():
			return fmt.Errorf("gave up waiting for %s %s: %w (last response: %w)", n.Name, what, ctx.Err(), last)
		}
	}
}

// createGuest creates and starts the guest.
func (c *cluster) createGuest(ctx context.Context) error {
	args := []string{"guest", "create", guestName,
		"--hosts", "a,b", "--kernel", "builtin:ledger", "--memory", "128M", "--cpus", "1",
		"--disk", "size=256M", "--net", "bridge=lan", "--cmdline", "ip=10.77.0.10/24", "--start"}
	if c.mode.Named() != raftstate.Checkpoints { // released versions lack this option
		args = append(args, "--mode", string(c.mode))
	}
	_, err := c.hosts[0].command(ctx, "", args...)
	return err
}
