package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"path/filepath"
	"slices"
	"time"

	"golang.org/x/sys/unix"

	"github.com/pollux-ha/pollux/cluster/ipc"
	"github.com/pollux-ha/pollux/cluster/raftstate"
	"github.com/pollux-ha/pollux/console"
	"github.com/pollux-ha/pollux/tests/lab/caller"
	"github.com/pollux-ha/pollux/tools/demo"
	"github.com/pollux-ha/pollux/tools/lincheck"
	"github.com/pollux-ha/pollux/tools/testbed"
)

// All machines, their guests and the clients share one core.
const (
	silence     = time.Second
	waitTimeout = 10 * time.Minute // for what must come
)

// The guests: a Redis server, whose clients record what they see, and, where there is a kernel for it, a stock one with the lab's probe.
const (
	redis        = "redis"
	stock        = "stock"
	redisAddress = "10.77.0.10"
	stockAddress = "10.77.0.11"
	clients      = 3
)

// half is a cluster that is being upgraded.
type half struct {
	before, now, kernel, initrd, cmdline, order, logs string

	began    time.Time
	stage    *demo.Stage
	guests   []string
	binaries map[string]string // each machine's own file
	upgraded []string          // hosts

	probe    *caller.Caller
	recorder *lincheck.Recorder
	workload *lincheck.Workload
	worked   chan error
}

// orders are the ways to upgrade a pair whose guests run on a.
var orders = map[string]func(*half, context.Context) error{
	"replicas": func(h *half, ctx context.Context) error {
		return inOrder(
			func() error { return h.upgrade(ctx, "b") },
			func() error { return h.dies(ctx, "a", "b") },
			func() error { return h.dies(ctx, "b", "a") },
			func() error { return h.upgrade(ctx, "a") },
			func() error { return h.install(ctx, "w", h.now) },
		)
	},
	"witness": func(h *half, ctx context.Context) error {
		return inOrder(
			func() error { return h.install(ctx, "w", h.now) },
			func() error { return h.upgrade(ctx, "a") },
			func() error { return h.back(ctx, "a") },
			func() error { return h.upgrade(ctx, "a") },
			func() error { return h.dies(ctx, "b", "a") },
			func() error { return h.dies(ctx, "a", "b") },
			func() error { return h.upgrade(ctx, "b") },
		)
	},
}

func inOrder(steps ...func() error) error {
	for _, step := range steps {
		if err := step(); err != nil {
			return err
		}
	}
	return nil
}

func (h *half) logf(format string, a ...any) {
	fmt.Fprintf(os.Stderr, "%7.1f s  %s\n", time.Since(h.began).Seconds(), fmt.Sprintf(format, a...))
}

func (h *half) run(ctx context.Context) (err error) {
	h.began, h.binaries = time.Now(), make(map[string]string)
	dir, err := os.MkdirTemp("", "halfway.")
	if err != nil {
		return err
	}
	defer os.RemoveAll(dir)
	if err := os.Chmod(dir, 0o755); err != nil { // guests' processes are users of their own
		return err
	}
	for _, name := range []string{"a", "b", "w"} {
		h.binaries[name] = filepath.Join(dir, name)
		if err := replace(h.binaries[name], h.before); err != nil {
			return err
		}
	}
	if h.stage, err = demo.NewStageWith(ctx, demo.Options{NoGuest: true, Silence: silence, MinTimeout: waitTimeout, Binaries: h.binaries}, h.logf); err != nil {
		return fmt.Errorf("set the cluster up: %w", err)
	}
	defer func() {
		if err != nil && ctx.Err() == nil {
			h.stage.LogDiagnostics(ctx, time.Minute, h.logf)
		}
		err = errors.Join(err, h.stage.Close(false))
	}()
	for name := range h.binaries {
		h.stage.Ignore(name, true) // it would ask for a guest of its own all the time
	}
	return inOrder(
		func() error { return h.start(ctx) },
		func() error { return h.protected(ctx) },
		func() error { return orders[h.order](h, ctx) },
		func() error { return h.verify(ctx) },
		func() error { return h.keepLogs() },
	)
}

// replace replaces a file with a copy of a binary, as install does: processes that run the old one keep running it.
func replace(file, binary string) error {
	from, err := os.Open(binary)
	if err != nil {
		return err
	}
	defer from.Close()
	to, err := os.OpenFile(file+".new", os.O_CREATE|os.O_WRONLY|os.O_TRUNC, 0o755)
	if err != nil {
		return err
	}
	_, err = io.Copy(to, from)
	return errors.Join(err, to.Close(), os.Rename(file+".new", file))
}

// start starts the guests on a and connects their clients. They boot alone, which is faster.
func (h *half) start(ctx context.Context) error {
	replica := h.stage.Node("b")
	if err := replica.Cut(testbed.Silent, testbed.Replication); err != nil {
		return err
	}
	create := func(name, memory, disk string, args ...string) error {
		h.guests = append(h.guests, name)
		args = append([]string{"guest", "create", name, "--hosts", "a,b", "--memory", memory, "--cpus", "1", "--disk", "size=" + disk, "--net", "bridge=lan", "--start"}, args...)
		_, err := h.stage.Node("a").Command(ctx, "", args...)
		return err
	}
	if h.kernel != "" {
		if err := create(stock, "128M", "64M", "--kernel", h.kernel, "--initrd", h.initrd, "--cmdline", h.cmdline+" address="+stockAddress); err != nil {
			return err
		}
		conn, err := h.dial(ctx, stockAddress+":7")
		if err != nil {
			return err
		}
		h.probe = caller.New(conn, 100*time.Millisecond)
		h.logf("%s answers", stock)
	}
	if err := create(redis, "32M", "16M", "--kernel", "builtin:ledger", "--cmdline", "quiet=1 ip="+redisAddress+"/24"); err != nil {
		return err
	}
	h.recorder = lincheck.NewRecorder()
	h.workload = &lincheck.Workload{Recorder: h.recorder, Connections: clients, Think: 100 * time.Millisecond, OperationsPerGeneration: 500, Prefix: "check"}
	h.workload.Dial = func(ctx context.Context) (net.Conn, error) { return h.dial(ctx, redisAddress+":6379") }
	h.worked = make(chan error, 1)
	go func() { h.worked <- h.workload.Run(ctx, 0) }()
	if err := h.serves(ctx); err != nil {
		return err
	}
	return replica.Reconnect(testbed.Replication)
}

// dial tries until the guest takes the connection.
func (h *half) dial(ctx context.Context, address string) (net.Conn, error) {
	ctx, cancel := context.WithTimeout(ctx, waitTimeout)
	defer cancel()
	for {
		once, cancel := context.WithTimeout(ctx, 5*time.Second)
		conn, err := h.stage.Lab.Dial(once, address)
		cancel()
		if err == nil {
			return conn, nil
		}
		select {
		case <-ctx.Done():
			return nil, fmt.Errorf("%s takes no connection: %w", address, err)
		case <-time.After(200 * time.Millisecond):
		}
	}
}

// await waits until a guest is as wanted, according to the witness.
func (h *half) await(ctx context.Context, guest, what string, wanted func(*console.Guest) bool) (*console.Guest, error) {
	g, err := h.ask(ctx, "w", guest, wanted)
	if err != nil {
		return nil, fmt.Errorf("waited in vain until %s %s: %w", guest, what, err)
	}
	h.logf("%s %s", guest, what)
	return g, nil
}

// ask asks a machine of a guest until that is as wanted. A daemon that has just started knows of none.
func (h *half) ask(ctx context.Context, machine, guest string, wanted func(*console.Guest) bool) (*console.Guest, error) {
	ctx, cancel := context.WithTimeout(ctx, waitTimeout)
	defer cancel()
	for {
		g, err := h.stage.Node(machine).Client().Guest(ctx, guest)
		if err == nil && wanted(g) {
			return g, nil
		}
		select {
		case <-ctx.Done():
			return nil, fmt.Errorf("%s reports %+v: %w", machine, g, errors.Join(err, ctx.Err()))
		case <-time.After(300 * time.Millisecond):
		}
	}
}

func isProtected(g *console.Guest) bool { return g.State == "protected" && g.Replica != "" }

// serves waits until every client has got an answer to something that it asks from now on.
func (h *half) serves(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, waitTimeout)
	defer cancel()
	if err := h.recorder.AwaitReplies(ctx, h.recorder.Now(), clients); err != nil {
		return fmt.Errorf("a client of %s gets no answer: %w", redis, err)
	}
	if h.probe != nil {
		if err := h.probe.More(ctx, 5); err != nil {
			return fmt.Errorf("the client of %s: %w", stock, err)
		}
	}
	h.logf("all clients go on")
	return nil
}

// protected waits until both guests are protected, and logs by which versions.
func (h *half) protected(ctx context.Context) error {
	for _, name := range h.guests {
		g, err := h.await(ctx, name, "is protected", isProtected)
		if err != nil {
			return err
		}
		from, err := h.version(ctx, name, g.Assignment.Primary)
		if err != nil {
			return err
		}
		to, err := h.version(ctx, name, g.Assignment.Replica)
		if err != nil {
			return err
		}
		h.logf("%s: from %s (%s) to %s (%s)", name, g.Primary, from, g.Replica, to)
	}
	return h.serves(ctx)
}

// version returns the version of a process that holds a copy of a guest.
func (h *half) version(ctx context.Context, guest string, p raftstate.ProcessID) (string, error) {
	if !slices.Contains(h.upgraded, p.Host) {
		return "before", nil
	}
	var i int
	// Members of the previous version don't forward what others report about it.
	g, err := h.ask(ctx, p.Host, guest, func(g *console.Guest) bool {
		i = slices.IndexFunc(g.Processes, func(is console.Process) bool {
			return is.Host == p.Host && is.Incarnation == fmt.Sprintf("%016x", uint64(p.Incarnation))
		})
		return i >= 0
	})
	switch {
	case err != nil:
		return "", err
	case g.Processes[i].Outdated:
		return "before", nil
	}
	return "now", nil
}

// install makes a host run a binary from now on, as operators are instructed to: its file is replaced and the daemon
// restarted.
func (h *half) install(ctx context.Context, machine, binary string) error {
	if err := replace(h.binaries[machine], binary); err != nil {
		return err
	}
	n := h.stage.Node(machine)
	if err := n.SignalDaemon(unix.SIGTERM); err != nil {
		return err
	}
	select {
	case <-n.DaemonDone():
	case <-ctx.Done():
		return fmt.Errorf("the daemon of %s does not end: %w", machine, ctx.Err())
	}
	if err := n.Start(); err != nil {
		return err
	}
	if err := h.stage.AwaitVoters(ctx); err != nil {
		return err
	}
	h.logf("%s runs %s", machine, binary)
	return h.protected(ctx)
}

// upgrade upgrades a host and its copies of the guests, which it has given away by then.
func (h *half) upgrade(ctx context.Context, host string) error {
	h.upgraded = append(h.upgraded, host)
	if err := h.install(ctx, host, h.now); err != nil {
		return err
	}
	for _, name := range h.guests {
		if err := h.move(ctx, name, host, false); err != nil {
			return err
		}
		g, err := h.await(ctx, name, "is protected", isProtected)
		if err != nil {
			return err
		}
		old := g.Assignment.Replica
		q := console.FaultRequest{Fault: "process", Copy: "replica", Confirm: name, Process: &ipc.ProcessFault{Kind: ipc.ProcessKilled}, Operator: "halfway"}
		if _, err := h.stage.Node(host).Client().Fault(ctx, name, q); err != nil {
			return err
		}
		g, err = h.await(ctx, name, "has a new replica", func(g *console.Guest) bool { return isProtected(g) && g.Assignment.Replica != old })
		if err != nil {
			return err
		}
		if is, err := h.version(ctx, name, g.Assignment.Replica); err != nil || is != "now" {
			return fmt.Errorf("the new replica of %s on %s runs the binary of %s: %w", name, g.Replica, is, err)
		}
	}
	return h.protected(ctx)
}

// back has a host run the version before once more. That one's daemon finds the processes that the later one has started, and the guests run in
// them.
func (h *half) back(ctx context.Context, host string) error {
	h.upgraded = slices.DeleteFunc(h.upgraded, func(name string) bool { return name == host })
	if err := h.install(ctx, host, h.before); err != nil {
		return err
	}
	for _, name := range h.guests {
		if err := h.move(ctx, name, host, true); err != nil {
			return err
		}
	}
	return h.protected(ctx)
}

// move switches a guest over unless it runs on a host, or does not run there, as wanted.
func (h *half) move(ctx context.Context, guest, host string, there bool) error {
	for {
		g, err := h.await(ctx, guest, "is protected", isProtected)
		if err != nil || (g.Primary == host) == there {
			return err
		}
		if err := h.stage.Node(g.Primary).Switchover(ctx, guest, console.SwitchoverRequest{Operator: "halfway"}); err != nil {
			return err
		}
	}
}

// dies takes the power from the host on which the guests run: the other one takes them over. When it is back it holds their copies.
func (h *half) dies(ctx context.Context, host, heir string) error {
	for _, name := range h.guests {
		if err := h.move(ctx, name, host, true); err != nil {
			return err
		}
	}
	if err := h.protected(ctx); err != nil {
		return err
	}
	n := h.stage.Node(host)
	// The dead send no resets: first the cables fall silent.
	if err := errors.Join(n.Cut(testbed.Silent), n.PowerOff()); err != nil {
		return err
	}
	h.logf("%s is dead", host)
	for _, name := range h.guests {
		if _, err := h.await(ctx, name, "runs on "+heir, func(g *console.Guest) bool { return g.Primary == heir && g.State == "solo" }); err != nil {
			return err
		}
	}
	if err := h.serves(ctx); err != nil {
		return err
	}
	if err := errors.Join(n.Reconnect(), n.Start()); err != nil {
		return err
	}
	if err := h.stage.AwaitVoters(ctx); err != nil {
		return err
	}
	return h.protected(ctx)
}

// verify stops the clients and checks what they have seen.
func (h *half) verify(ctx context.Context) error {
	// versions.SameStates needs an entry of the highest level in the log: removing the first of two disks makes one.
	if _, err := h.stage.Node("a").Command(ctx, "", "guest", "create", "spare", "--hosts", "a,b", "--disk", "1M", "--disk", "1M", "--kernel", "builtin:ledger", "--memory", "32M"); err != nil {
		return err
	}
	if _, err := h.stage.Node("a").Client().SetHardware(ctx, "spare", console.SetHardwareRequest{Hardware: raftstate.Hardware{CPUs: 2, DropDisks: []int{0}}, Operator: "halfway"}); err != nil {
		return err
	}
	if err := h.serves(ctx); err != nil {
		return err
	}
	h.workload.Stop()
	if err := <-h.worked; err != nil {
		return err
	}
	if err := h.workload.Verify(ctx); err != nil {
		return err
	}
	r := lincheck.Check(h.recorder.Operations(), 2*time.Minute)
	if !r.Good() || h.workload.Resets() > 0 || h.workload.ServerErrors() > 0 {
		return fmt.Errorf("%d connections ended, %d errors: %q; %+v", h.workload.Resets(), h.workload.ServerErrors(), h.workload.Failures(), r)
	}
	h.logf("%d acknowledged writes are there, no connection has ended", r.Acknowledged)
	return nil
}

// keepLogs ends the daemons and copies their Raft logs.
func (h *half) keepLogs() error {
	for _, name := range []string{"a", "b", "w"} {
		n := h.stage.Node(name)
		if err := n.PowerOff(); err != nil {
			return err
		}
		if err := os.CopyFS(filepath.Join(h.logs, name), os.DirFS(n.Config.RaftDir())); err != nil {
			return err
		}
	}
	return nil
}
