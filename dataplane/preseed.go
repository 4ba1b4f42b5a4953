package dataplane

import (
	"context"
	"errors"
	"net"
	"slices"
	"sync"
	"time"

	"go.uber.org/zap"

	"github.com/pollux-ha/pollux/checkpoint"
	"github.com/pollux-ha/pollux/cluster/ipc"
	"github.com/pollux-ha/pollux/cluster/raftstate"
	"github.com/pollux-ha/pollux/fencing"
	"github.com/pollux-ha/pollux/internal/cpuyield"
	"github.com/pollux-ha/pollux/internal/throttle"
	"github.com/pollux-ha/pollux/lockstep"
	"github.com/pollux-ha/pollux/replica/preseed"
	"github.com/pollux-ha/pollux/replica/replicafsm"
	"github.com/pollux-ha/pollux/replica/store"
)

const (
	// preseedPause is the pause between rounds once a pre-seed is ready, and the initial backoff after a failure. The
	// backoff doubles up to maxPreseedBackoff.
	preseedPause      = time.Second
	maxPreseedBackoff = time.Minute
	// preseedDialTimeout is the dial timeout for one link.
	preseedDialTimeout = 5 * time.Second
)

// preseeder pre-seeds the guest's next replica host with the disks of the guest that runs here. The zero value is idle.
type preseeder struct {
	mu          sync.Mutex
	to          ipc.Peer
	status      *ipc.Preseed       // status of the current pre-seed; nil if idle
	cancel      context.CancelFunc // cancels it
	term        raftstate.Term     // the term in which it started
	stopped     bool               // the guest was stopped in that term
	trackedHost string             // the host for which the store may hold change sets, or ""
	done        chan struct{}      // closed when the latest pre-seed's goroutine exits; nil before the first
}

// end stops the pre-seed. The store keeps its change sets, which the subsequent sync needs. The caller must hold c.mu.
func (c *preseeder) end() {
	if c.cancel != nil {
		c.cancel()
	}
	c.to, c.status, c.cancel = ipc.Peer{}, nil, nil
}

// close stops the pre-seed without waiting for it, because a disk may hang.
func (c *preseeder) close() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.end()
}

// handlePreseed handles ipc.CommandPreseed. The daemon repeats the command until the status reflects it.
func (p *process) handlePreseed(to *ipc.Peer) {
	a, engine := p.roles.Applied()
	c := &p.preseeder
	c.mu.Lock()
	defer c.mu.Unlock()
	defer p.notifyChange("")
	previous := c.status
	switch {
	case to == nil && previous == nil: // it ended with its term, which the daemon does not know yet
		return
	case to == nil:
		c.end()
		p.store.DropChangeSets()
		return
	case to.Same(c.to):
		return
	}
	c.end()
	protects := engine != nil && a.Mode == raftstate.Protected && a.Primary == p.cfg.ProcessID
	c.stopped = engine == nil && a.CurrentDisk.Host == p.cfg.ProcessID.Host && a.AwaitsCopy(to.ProcessID.Host)
	if !protects && !c.stopped {
		return
	}
	ctx, cancel := context.WithCancel(context.Background())
	status, previousDone, done := &ipc.Preseed{To: to.ProcessID}, c.done, make(chan struct{})
	if previous != nil && previous.To.Host == to.ProcessID.Host {
		status.Sent, status.Broke = previous.Sent, previous.Broke
	}
	c.to, c.status, c.cancel, c.term, c.trackedHost, c.done = *to, status, cancel, a.Term, to.ProcessID.Host, done
	hello := checkpoint.Hello{Guest: a.Guest, Term: a.Term, Primary: p.cfg.ProcessID, Replica: to.ProcessID}
	go func() {
		defer close(done)
		if previousDone != nil {
			<-previousDone
		}
		p.runPreseed(ctx, *to, hello, !protects, status)
	}()
}

// expirePreseed stops a pre-seed when its term ends. It drops the change sets once their host has become the replica,
// or is no longer one of the guest's hosts.
func (p *process) expirePreseed(a raftstate.Assignment) {
	c := &p.preseeder
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.trackedHost == "" || a.Term <= c.term {
		return
	}
	if c.end(); c.stopped { // its last step relies on disks that nothing writes to
		c.mu.Unlock()
		<-c.done
		c.mu.Lock()
	}
	if a.Replica.Host == c.trackedHost || !slices.Contains(a.Spec.Hosts, c.trackedHost) {
		c.trackedHost = ""
		p.store.DropChangeSets()
	}
}

// runPreseed retries until ctx ends, or a stopped guest is copied: the daemon decides when to give up. status is guarded by the preseeder's mutex.
func (p *process) runPreseed(ctx context.Context, to ipc.Peer, hello checkpoint.Hello, stopped bool, status *ipc.Preseed) {
	update := func(change func(*ipc.Preseed)) {
		p.preseeder.mu.Lock()
		defer p.preseeder.mu.Unlock()
		change(status)
	}
	for pause := preseedPause; ; pause = min(2*pause, maxPreseedBackoff) {
		err := p.preseedRounds(ctx, to, hello, stopped, update)
		if errors.Is(err, store.ErrModified) { // the next process opens the files that are there now
			p.log.Warn("copy the disks", zap.Error(err))
			go p.roles.Side().Step(replicafsm.Abandon{}) // expirePreseed may be waiting for this goroutine
			return
		}
		if ctx.Err() != nil || err == nil {
			return
		}
		p.log.Warn("pre-seed the disks", zap.Stringer("to", to.ProcessID), zap.Error(err))
		update(func(t *ipc.Preseed) { t.Ready, t.Error = false, err.Error() })
		if !throttle.Sleep(ctx, pause) {
			return
		}
	}
}

// preseedRounds is one attempt, on one connection.
func (p *process) preseedRounds(ctx context.Context, to ipc.Peer, hello checkpoint.Hello, stopped bool, update func(func(*ipc.Preseed))) error {
	conn, err := p.dialAny(ctx, to)
	if err != nil {
		return err
	}
	paced := lockstep.Paced(conn, fencing.Boot)
	defer paced.Close()
	defer context.AfterFunc(ctx, func() { paced.Close() })()
	yielder := cpuyield.New(p.machine, fencing.Boot)
	sender, err := preseed.Open(p.store, paced, hello, func(passed, sent int64) error {
		update(func(t *ipc.Preseed) { t.Bytes, t.Sent = t.Bytes+passed, t.Sent+sent })
		yielder.Yield()
		return ctx.Err()
	})
	if err != nil {
		return err
	}
	var total int64
	for _, size := range p.store.Sizes() {
		total += int64(size)
	}
	if stopped {
		update(func(t *ipc.Preseed) { t.Round, t.Bytes, t.Of, t.Error = 1, 0, total, "" })
		err := sender.CopyStopped(hello.Term)
		update(func(t *ipc.Preseed) { t.Ready = err == nil })
		p.notifyChange("")
		return err
	}
	for round, lastLeft, ready := 1, int64(0), false; ; round++ {
		update(func(t *ipc.Preseed) { t.Round, t.Bytes, t.Of, t.Error = round, 0, total, "" })
		left, err := sender.Round()
		if err != nil {
			update(func(t *ipc.Preseed) { t.Broke, t.Error = t.Broke+1, err.Error() })
			return err
		}
		ready, lastLeft = ready || preseed.Ready(round, lastLeft, left), left
		if !ready {
			continue
		}
		update(func(t *ipc.Preseed) { t.Ready = true })
		p.notifyChange("")
		if !throttle.Sleep(ctx, preseedPause) {
			return ctx.Err()
		}
	}
}

// dialAny tries the peer's links in order and returns the first connection that succeeds.
func (p *process) dialAny(ctx context.Context, to ipc.Peer) (_ net.Conn, failed error) {
	for i, address := range to.Addresses() {
		dialCtx, cancel := context.WithTimeout(ctx, preseedDialTimeout)
		conn, err := p.dial(dialCtx, lockstep.Route{ProcessID: to.ProcessID, Address: address, Link: i})
		cancel()
		if err == nil {
			return conn, nil
		}
		failed = errors.Join(failed, err)
	}
	return nil, failed
}

func (p *process) addPreseedStatus(s *ipc.Status) {
	defer func() { // last: a copy sets it before it is ready
		if s.Role == ipc.RoleWaiting {
			s.UnchangedSince = p.store.UnchangedSince()
		}
	}()
	if err := p.roles.Side().PreseedSpaceError(); err != nil {
		s.AheadFull = err.Error()
	}
	p.preseeder.mu.Lock()
	defer p.preseeder.mu.Unlock()
	if p.preseeder.status != nil {
		status := *p.preseeder.status
		s.Ahead = &status
	}
}
