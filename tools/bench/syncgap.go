package bench

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"runtime"
	"slices"
	"strings"
	"sync"
	"time"

	"golang.org/x/sys/unix"

	"github.com/pollux-ha/pollux/console"
	"github.com/pollux-ha/pollux/tools/demo"
	"github.com/pollux-ha/pollux/tools/testbed"
	"github.com/pollux-ha/pollux/vmm"
)

const (
	syncGapTarget = 10 // milliseconds
	// requestInterval is how long the client of P6 waits between a reply and its next request.
	requestInterval = 2 * time.Millisecond
	// stockAddress is the IP address of the stock guest.
	stockAddress = "10.77.0.10"
	stockServer  = stockAddress + ":7"
	// stockSettleTime is the wait after the guest's first reply. In its first seconds the guest reports its free pages
	// (virtio.Balloon).
	stockSettleTime = 10 * time.Second
	// pollInterval is how long P6 measures between two checks of whether the guest is protected.
	pollInterval = 2 * time.Second
)

// stockSizes lists the guest memory sizes of P6. A gap that depends on memory size differs between them.
var stockSizes = []string{"128M", "1G"}

// syncGap measures the longest reply gap of a guest during its initial sync (P6).
func (b *bench) syncGap(ctx context.Context, size string) (err error) {
	s, err := demo.NewStageWith(ctx, demo.Options{NoGuest: true}, b.logf)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, s.Close(err != nil)) }()
	// The guest starts solo: the other host is up, but unreachable over the replication network.
	replica := s.Node("b")
	if err := replica.Cut(testbed.Silent, testbed.Replication); err != nil {
		return err
	}
	c, err := b.startStock(ctx, s, size)
	if err != nil {
		return err
	}
	defer c.close()
	if err := c.watch(s.Node("a")); err != nil {
		return err
	}
	if err := wait(ctx, stockSettleTime); err != nil {
		return err
	}
	var syncing, solo samples
	split := phases{}
	defer func() {
		usual := solo.quantiles()
		r := row("P6", "a stock kernel with "+size+" becomes protected, the longest time without an answer", "ms", syncing)
		r.Value = r.P99
		b.add(r.atMost(syncGapTarget).split(split).withNote("a client sends a request %s after each reply; the maximum of all rounds counts. "+
			"Undisturbed, at %s per round, it is %s ms (p50), %s ms (max). "+
			"In the \"no processor\" phases the vCPU, the packet thread or the client was waiting for one of the %d CPUs. "+
			"A sleeping guest is idle or waiting for the replica. On a host emulated by QEMU it may also have missed an interrupt (tests/lab/README.md, lost wake-ups)",
			requestInterval, pollInterval, number(round(usual.p50)), number(round(usual.p99)), runtime.NumCPU()))
	}()
	for i := range b.count(5, 1) {
		if i > 0 {
			if err := b.makeSolo(ctx, s, replica); err != nil {
				return err
			}
		}
		before, err := c.longest(ctx, s, pollInterval)
		if err != nil {
			return err
		}
		solo.addTime(before.took)
		if err := replica.Reconnect(testbed.Replication); err != nil {
			return err
		}
		took, err := c.untilProtected(ctx, s)
		if err != nil {
			return err
		}
		syncing.addTime(took.took)
		split.add("the guest ran", took.ran)
		split.add("the guest slept", took.slept())
		split.add("no processor", took.vcpu)
		split.add("no processor, packets", took.packets)
		split.add("no processor, client", took.client)
		b.logf("protected; the longest reply gap was %s ms, including %s ms of CPU wait. Before the sync: %s ms and %s ms",
			number(round(syncing[i])), number(round(milliseconds(took.waited()))), number(round(solo[i])), number(round(milliseconds(before.waited()))))
	}
	return nil
}

// untilProtected returns the longest reply gap from now until the guest is protected.
func (c *stockClient) untilProtected(ctx context.Context, s *demo.Stage) (worst replyGap, err error) {
	for {
		took, err := c.longest(ctx, s, pollInterval)
		if err != nil {
			return replyGap{}, err
		}
		worst = worst.longer(took)
		if g, err := s.Refresh(ctx); err != nil || g.State == "protected" {
			return worst, err
		}
	}
}

// startStock starts the guest, and returns a client once it answers.
func (b *bench) startStock(ctx context.Context, s *demo.Stage, size string) (*stockClient, error) {
	a := s.Node("a")
	if _, err := a.Command(ctx, "", "guest", "create", demo.GuestName, "--hosts", "a,b", "--memory", size, "--cpus", "1",
		"--kernel", b.stock.Kernel, "--initrd", b.stock.Initrd, "--cmdline", strings.TrimSpace(b.stock.Cmdline+" address="+stockAddress),
		"--disk", "size=64M", "--net", "bridge=lan", "--start"); err != nil {
		return nil, err
	}
	for {
		limited, cancel := context.WithTimeout(ctx, 5*time.Second)
		conn, err := s.Lab.Dial(limited, stockServer)
		cancel()
		if err == nil {
			return newStockClient(conn)
		}
		if e := wait(ctx, 200*time.Millisecond); e != nil {
			return nil, fmt.Errorf("the guest is not responding: %w (%w)", e, err)
		}
	}
}

// makeSolo removes the guest's replica, and leaves the replica's host running.
func (b *bench) makeSolo(ctx context.Context, s *demo.Stage, replica *demo.Node) error {
	if _, err := s.PowerOffReplica(ctx); err != nil {
		return err
	}
	if err := replica.Cut(testbed.Silent, testbed.Replication); err != nil {
		return err
	}
	if err := replica.Start(); err != nil {
		return err
	}
	s.Ignore(replica.Name, false)
	if err := s.AwaitVoters(ctx); err != nil {
		return err
	}
	_, err := s.AwaitGuest(ctx, "the guest was solo", func(g *console.Guest) bool { return g.State == "solo" })
	return err
}

// replyGap is the wait for one reply, and how much of it each thread involved spent waiting for a CPU.
type replyGap struct {
	took, vcpu, packets, client time.Duration
	ran                         time.Duration // how long the vCPU ran
}

// slept returns how long the vCPU was idle.
func (s replyGap) slept() time.Duration { return max(0, s.took-s.vcpu-s.ran) }

// waited returns the total CPU wait of the threads. They mostly run one after another, so their waits add up.
func (s replyGap) waited() time.Duration { return min(s.took, s.vcpu+s.packets+s.client) }

// longer returns the longer of s and o.
func (s replyGap) longer(o replyGap) replyGap {
	if o.took > s.took {
		return o
	}
	return s
}

// stockClient sends requests to the guest continuously, one at a time.
type stockClient struct {
	// conn is in blocking mode, so receiving a reply needs no other thread of this process.
	conn          *os.File
	vcpu, packets thread // threads of the guest's data plane

	running sync.WaitGroup
	mu      sync.Mutex
	worst   replyGap // since the last call of longest
	replies int
	changed chan struct{} // closed and replaced on every reply
	err     error         // why the client stopped
}

func newStockClient(conn net.Conn) (*stockClient, error) {
	defer conn.Close()
	tcp, ok := conn.(*net.TCPConn)
	if !ok {
		return nil, fmt.Errorf("the guest is reached over a %T, and not over TCP", conn)
	}
	f, err := tcp.File()
	if err != nil {
		return nil, fmt.Errorf("take over the connection to the guest: %w", err)
	}
	if err := unix.SetNonblock(int(f.Fd()), false); err != nil {
		return nil, errors.Join(fmt.Errorf("set the guest connection to blocking mode: %w", err), f.Close())
	}
	return &stockClient{conn: f, changed: make(chan struct{})}, nil
}

// watch starts sending requests. host is the host that runs the guest.
func (c *stockClient) watch(host *demo.Node) error {
	processes, err := host.Processes()
	if err != nil {
		return err
	}
	i := slices.IndexFunc(processes, func(p testbed.Process) bool { return slices.Contains(p.Argv, "dataplane") })
	if i < 0 {
		return errors.New("the guest has no process on its host")
	}
	if c.vcpu, err = vcpuThread(processes[i].PID); err != nil {
		return err
	}
	if c.packets, err = threadOf(processes[i].PID, vmm.IOThreadName); err != nil {
		return err
	}
	c.running.Go(c.run)
	return nil
}

func (c *stockClient) close() {
	_ = unix.Shutdown(int(c.conn.Fd()), unix.SHUT_RDWR) // unblocks the reader
	c.running.Wait()
	c.conn.Close()
	c.vcpu.close()
	c.packets.close()
}

func (c *stockClient) run() {
	runtime.LockOSThread()
	defer runtime.UnlockOSThread()
	own, err := ownThread()
	defer own.close()
	in := bufio.NewReader(c.conn)
	for ; ; time.Sleep(requestInterval) {
		var took replyGap
		if err == nil {
			took, err = c.request(in, own)
		}
		c.mu.Lock()
		c.worst = c.worst.longer(took)
		c.replies++
		c.err = err
		close(c.changed)
		c.changed = make(chan struct{})
		c.mu.Unlock()
		if err != nil {
			return
		}
	}
}

func (c *stockClient) request(in *bufio.Reader, own thread) (took replyGap, err error) {
	threads := [...]thread{c.vcpu, c.packets, own}
	var ran, waited [len(threads)]time.Duration
	sampleTimes := func() error {
		for i, t := range threads {
			on, until, err := t.times()
			if err != nil {
				return err
			}
			ran[i], waited[i] = on-ran[i], until-waited[i]
		}
		return nil
	}
	if err := sampleTimes(); err != nil {
		return took, err
	}
	asked := time.Now()
	if _, err := fmt.Fprintln(c.conn, "still there?"); err != nil {
		return took, err
	}
	if _, err := in.ReadSlice('\n'); err != nil {
		return took, err
	}
	took.took = time.Since(asked)
	if err := sampleTimes(); err != nil {
		return took, err
	}
	for i, into := range []*time.Duration{&took.vcpu, &took.packets, &took.client} {
		*into = min(waited[i], took.took)
	}
	took.ran = min(ran[0], took.took)
	return took, nil
}

// longest measures for duration and returns the longest reply gap. The stage does not poll the daemons meanwhile,
// because on a single CPU that would delay the guest.
func (c *stockClient) longest(ctx context.Context, s *demo.Stage, duration time.Duration) (replyGap, error) {
	for _, name := range []string{"a", "b", "w"} {
		s.Ignore(name, true)
		defer s.Ignore(name, false)
	}
	c.mu.Lock()
	c.worst = replyGap{}
	c.mu.Unlock()
	if err := wait(ctx, duration); err != nil {
		return replyGap{}, err
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	for next := c.replies + 1; c.err == nil && c.replies < next; {
		changed := c.changed
		c.mu.Unlock()
		select {
		case <-changed:
		case <-ctx.Done():
		}
		c.mu.Lock()
		if ctx.Err() != nil {
			return replyGap{}, fmt.Errorf("the guest stopped responding after %d replies: %w", c.replies, context.Cause(ctx))
		}
	}
	if c.err != nil {
		return replyGap{}, fmt.Errorf("after %d replies from the guest: %w", c.replies, c.err)
	}
	return c.worst, nil
}
