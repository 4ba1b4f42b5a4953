package lab

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"time"

	"github.com/pelletier/go-toml/v2"

	"github.com/pollux-ha/pollux/console"
	"github.com/pollux-ha/pollux/tools/emulated/emulator"
)

// StateDir is a host's state_dir, and ConfigFile its configuration: in memory, written at each start.
const (
	StateDir   = "/data/pollux"
	ConfigFile = "/etc/pollux/pollux.toml"
)

// timeouts for emulated hosts that share few cores with each other and whatever else this machine does.
var timeouts = map[string]time.Duration{
	"silence": 2 * time.Second, "stream_heartbeat": 200 * time.Millisecond,
	"raft_heartbeat": 3 * time.Second, "raft_election": 3 * time.Second, "raft_lease": 2500 * time.Millisecond,
	"propose": 10 * time.Second, "stop": 2 * time.Minute,
}

// countedTimeouts allow for an idle member, whose clock keeps real time, waiting for a busy one, whose clock runs several times slower.
var countedTimeouts = map[string]time.Duration{
	"silence": 20 * time.Second, "stream_heartbeat": 100 * time.Millisecond,
	"raft_heartbeat": 15 * time.Second, "raft_election": 15 * time.Second, "raft_lease": 15 * time.Second,
	"propose": time.Minute, "stop": 10 * time.Minute,
}

// timeout returns a value of the daemons' [timeouts].
func (l *Lab) timeout(key string) time.Duration {
	if key == "silence" && l.options.Silence != 0 {
		return l.options.Silence
	}
	if l.counted() {
		return countedTimeouts[key]
	}
	return l.Long(timeouts[key])
}

// Cluster is Pollux on the lab's hosts, and a witness that is not emulated.
type Cluster struct {
	Witness *Machine

	lab     *Lab
	own     map[string]any  // keys of pollux.toml that the hosts of this cluster have, and those of another one don't
	watcher *console.Client // of the witness: asking it costs the hosts little
	mu      sync.Mutex
	daemons map[string]*emulator.Process
	witness *exec.Cmd // nil: it is off
}

// Cluster founds a cluster on all hosts, as an operator would, and switches on those that are off. From then on a
// host's daemon starts with the host.
func (l *Lab) Cluster(ctx context.Context) (*Cluster, error) {
	ctx, cancel := context.WithTimeout(ctx, l.Long(10*time.Minute))
	defer cancel()
	c := &Cluster{lab: l, daemons: make(map[string]*emulator.Process)}
	l.mu.Lock()
	l.cluster = c
	l.mu.Unlock()
	began := time.Now()
	if err := l.PowerOn(ctx); err != nil {
		return nil, err
	}
	var err error
	if c.Witness, err = l.addMachine("witness"); err != nil {
		return nil, err
	}
	for _, h := range l.hosts {
		if err := c.configure(ctx, h); err != nil {
			return nil, err
		}
	}
	first := l.hosts[0]
	if err := c.found(ctx, first); err != nil {
		return nil, err
	}
	token, err := first.Exec(ctx, "pollux", "token", c.Witness.Name, "--role", "witness")
	if err != nil {
		return nil, err
	}
	if err := c.startWitness(ctx, token); err != nil {
		return nil, err
	}
	members := 2
	for _, h := range l.hosts[1:] {
		if token, err = first.Exec(ctx, "pollux", "token", h.Name, "--role", "host"); err != nil {
			return nil, err
		}
		join := emulator.Command{Argv: []string{"pollux", "join", "--token-file", "-"}, Stdin: strings.NewReader(token)}
		if err := h.Run(ctx, join); err != nil {
			return nil, fmt.Errorf("join of %s: %w", h.Name, err)
		}
		if err := c.startDaemon(ctx, h); err != nil {
			return nil, err
		}
		members++
	}
	err = until(ctx, fmt.Sprintf("%d members, led by the witness", members), 200*time.Millisecond, func() (bool, error) {
		s, err := c.watcher.Status(ctx)
		if err != nil {
			return false, err
		}
		ok := s.Quorum.Healthy && len(s.Members) == members && s.Quorum.Reachable == s.Quorum.Voters && s.Quorum.Voters >= min(3, members) && s.Leader == c.Witness.Name
		return ok, fmt.Errorf("%d members, %d of %d voters reachable, leader %q", len(s.Members), s.Quorum.Reachable, s.Quorum.Voters, s.Leader)
	})
	if err != nil {
		return nil, err
	}
	for _, h := range l.hosts {
		h.OnBoot(c.boot)
	}
	l.logf("the cluster is up after %.1f s", time.Since(began).Seconds())
	return c, nil
}

// found makes a host the first member of a cluster.
func (c *Cluster) found(ctx context.Context, h *Host) error {
	if _, err := h.Exec(ctx, "pollux", "init"); err != nil {
		return err
	}
	if err := c.startDaemon(ctx, h); err != nil {
		return err
	}
	return c.leads(ctx, h)
}

// leads waits until a host that is alone in its cluster accepts operations.
func (c *Cluster) leads(ctx context.Context, h *Host) error {
	return until(ctx, "host "+h.Name+" leads its own cluster", time.Second, func() (bool, error) {
		s, err := c.statusOn(ctx, h)
		return err == nil && s.Quorum.Healthy, err
	})
}

// boot is what a member does whenever it is switched on.
func (c *Cluster) boot(ctx context.Context, h *Host) error {
	return errors.Join(c.configure(ctx, h), c.startDaemon(ctx, h))
}

// waitLimit ends a wait whose caller has set no deadline.
const waitLimit = 30 * time.Minute

// until polls until done, and returns the last error if ctx ends first. It backs off over time, since answering costs
// the hosts CPU time that they are short of.
func until(ctx context.Context, what string, every time.Duration, ask func() (bool, error)) error {
	if _, ok := ctx.Deadline(); !ok {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, CPU("").Long(waitLimit))
		defer cancel()
	}
	began := time.Now()
	for {
		done, err := ask()
		if done {
			return nil
		}
		select {
		case <-time.After(max(every, min(time.Since(began)/10, 3*time.Second))):
		case <-ctx.Done():
			return fmt.Errorf("waited %.0f s in vain until: %s: %w", time.Since(began).Seconds(), what, errors.Join(ctx.Err(), err))
		}
	}
}

func (l *Lab) settings(name string, number byte, state string) map[string]any {
	address := Control.Address(number).String()
	patient := make(map[string]string)
	for key := range timeouts {
		patient[key] = l.timeout(key).String()
	}
	return map[string]any{
		"name": name, "state_dir": state, "cluster_address": address + ":7700", "gossip_address": address + ":7701",
		"timeouts": patient, "log": map[string]string{"level": "info"},
		"flapping": map[string]bool{"off": true}, // a host is lost many times in one test
	}
}

func (c *Cluster) configure(ctx context.Context, h *Host) error {
	s := c.lab.settings(h.Name, h.Number, StateDir)
	s["replication_address"] = Replication.Address(h.Number).String()
	s["bridges"] = map[string]string{"lan": bridge}
	if c.lab.options.Pages {
		s["api_address"] = h.Pages()
	}
	maps.Copy(s, c.lab.options.Settings)
	maps.Copy(s, c.own)
	b, err := toml.Marshal(s)
	if err != nil {
		return err
	}
	m, err := h.up()
	if err != nil {
		return err
	}
	_, err = m.Exec(ctx, strings.NewReader(string(b)), "@put", ConfigFile, "600")
	return err
}

// startDaemon starts `pollux host` on a host.
func (c *Cluster) startDaemon(_ context.Context, h *Host) error {
	log, err := os.OpenFile(filepath.Join(h.Dir, "daemon.log"), os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o644)
	if err != nil {
		return err
	}
	p, err := h.Start(emulator.Command{Argv: []string{"pollux", "host"}, Stdout: log, Stderr: log})
	if err != nil {
		log.Close()
		return err
	}
	c.mu.Lock()
	c.daemons[h.Name] = p
	c.mu.Unlock()
	go func() {
		<-p.Done()
		log.Close()
	}()
	return nil
}

func (c *Cluster) startWitness(ctx context.Context, token string) error {
	w := c.Witness
	s := c.lab.settings(w.Name, w.Number, filepath.Join(w.Dir, "state"))
	s["run_dir"] = filepath.Join(w.Dir, "run")
	if c.lab.options.Pages {
		s["api_address"] = c.Pages()
	}
	b, err := toml.Marshal(s)
	if err != nil {
		return err
	}
	file := filepath.Join(w.Dir, "pollux.toml")
	if err := os.WriteFile(file, b, 0o600); err != nil {
		return err
	}
	polluxPath := c.lab.options.Pollux
	if _, err := w.ns.Run(ctx, token, polluxPath, "join", "--config", file, "--token-file", "-"); err != nil {
		return err
	}
	c.watcher = console.NewClient(c.witnessSocket())
	c.lab.onClose(c.WitnessOff)
	return c.WitnessOn(ctx)
}

// Pages is the address and port at which the witness serves the console, with Options.Pages.
func (c *Cluster) Pages() string { return c.Witness.Address(Control).String() + ":7702" }

// Pages is the same for a host.
func (h *Host) Pages() string { return Control.Address(h.Number).String() + ":7702" }

// WitnessOn switches the witness on, which is a process of this machine, and waits until it answers.
func (c *Cluster) WitnessOn(ctx context.Context) error {
	w := c.Witness
	log, err := os.OpenFile(filepath.Join(w.Dir, "daemon.log"), os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o644)
	if err != nil {
		return err
	}
	defer log.Close()
	cmd := exec.Command(c.lab.options.Pollux, "witness", "--config", filepath.Join(w.Dir, "pollux.toml"))
	cmd.Stdout, cmd.Stderr = log, log
	if err := w.ns.Start(cmd); err != nil {
		return err
	}
	c.mu.Lock()
	c.witness = cmd
	c.mu.Unlock()
	return until(ctx, "the witness answers", 100*time.Millisecond, func() (bool, error) {
		_, err := c.watcher.Status(ctx)
		return err == nil, err
	})
}

// WitnessOff pulls the witness's plug.
func (c *Cluster) WitnessOff() {
	c.mu.Lock()
	cmd := c.witness
	c.witness = nil
	c.mu.Unlock()
	if cmd != nil {
		_ = cmd.Process.Kill()
		_ = cmd.Wait()
	}
}

func (c *Cluster) witnessIsOn() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.witness != nil
}

// Pollux runs `pollux ARGS` on a host, and returns its standard output.
func (c *Cluster) Pollux(ctx context.Context, h *Host, args ...string) (string, error) {
	return h.Exec(ctx, append([]string{"pollux"}, args...)...)
}

func (c *Cluster) witnessSocket() string { return filepath.Join(c.Witness.Dir, "run", "pollux.sock") }

// OnWitness runs `pollux ARGS` on the witness, where it costs the hosts no time and outlives either of them.
func (c *Cluster) OnWitness(ctx context.Context, args ...string) (string, error) {
	return c.Witness.ns.Run(ctx, "", c.lab.options.Pollux, append([]string{"--socket", c.witnessSocket()}, args...)...)
}

// operate runs `pollux ARGS` on the first host that has power and a daemon.
func (c *Cluster) operate(ctx context.Context, args ...string) (string, error) {
	for _, h := range c.lab.hosts {
		if h.On() {
			return c.Pollux(ctx, h, args...)
		}
	}
	return "", errors.New("no host has power")
}

func (c *Cluster) statusOn(ctx context.Context, h *Host) (*console.ClusterStatus, error) {
	out, err := c.Pollux(ctx, h, "status", "-o", "json")
	if err != nil {
		return nil, err
	}
	s := &console.ClusterStatus{}
	return s, json.Unmarshal([]byte(out), s)
}

// DaemonLog returns what a host's daemon, or the witness, has logged.
func (c *Cluster) DaemonLog(name string) string {
	b, err := os.ReadFile(filepath.Join(c.lab.Dir, name, "daemon.log"))
	if err != nil {
		return err.Error()
	}
	return string(b)
}

// CopyLogs copies what explains a failure: daemons' logs, and of the hosts that have power the logs of the guests'
// processes and their consoles.
func (c *Cluster) CopyLogs(ctx context.Context, w io.Writer) {
	names := []string{"witness"}
	for _, h := range c.lab.hosts {
		names = append(names, h.Name)
	}
	for _, n := range names {
		fmt.Fprintf(w, "== daemon of %s\n%s\n", n, end(c.DaemonLog(n), 6000))
	}
	for _, h := range c.lab.hosts {
		if !h.On() {
			continue
		}
		out, err := h.Exec(ctx, "sh", "-c",
			"for f in /run/pollux/guests/*.log "+StateDir+"/guests/*/console.log; do echo \"-- $f\"; tail -c 20000 $f; done 2>/dev/null")
		fmt.Fprintf(w, "== on %s (%v)\n%s\n", h.Name, err, out)
	}
}

func end(s string, n int) string { return s[max(0, len(s)-n):] }

// decodeLines reads one JSON document a line.
func decodeLines[T any](s string) ([]T, error) {
	var all []T
	for d := json.NewDecoder(strings.NewReader(s)); ; {
		var v T
		if err := d.Decode(&v); errors.Is(err, io.EOF) {
			return all, nil
		} else if err != nil {
			return nil, err
		}
		all = append(all, v)
	}
}
