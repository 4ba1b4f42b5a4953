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
)

const (
	// preseedPause is the pause between rounds once a pre-seed is ready, and the initial backoff after a failure. The
	// backoff doubles up to maxPreseedBackoff.
	aheadRests    = time.Second
	aheadAgainMax = time.Minute
	// aheadDial is the dial timeout for one link.
	aheadDial = 5 * time.Second
)

// copier pre-seeds the guest's next replica host with the disks of the guest that runs here. The zero value is idle.
type copier struct {
	mu     sync.Mutex
	to     ipc.Peer
	told   *ipc.Ahead         // status of the current pre-seed; nil if idle
	cancel context.CancelFunc // cancels it
	term   raftstate.Term     // the term in which it started
	noted  string             // the host for which the store may hold change sets, or ""
	over   chan struct{}      // closed when the latest pre-seed's goroutine exits; nil before the first
}

// end stops the pre-seed. The store keeps its change sets, which the subsequent sync needs. The caller must hold c.mu.
func (c *copier) end() {
	if c.cancel != nil {
		c.cancel()
	}
	c.to, c.told, c.cancel = ipc.Peer{}, nil, nil
}

// close stops the pre-seed without waiting for it, because a disk may hang.
func (c *copier) close() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.end()
}

// orderAhead handles ipc.OrderAhead. The daemon repeats the command until the status reflects it.
func (p *process) orderAhead(to *ipc.Peer) {
	a, engine := p.roles.Applied()
	c := &p.copier
	c.mu.Lock()
	defer c.mu.Unlock()
	defer p.change("")
	was := c.told
	switch {
	case to == nil && was == nil: // it ended with its term, which the daemon does not know yet
		return
	case to == nil:
		c.end()
		p.store.DropNotes()
		return
	case to.Same(c.to):
		return
	}
	c.end()
	if engine == nil || a.Mode != raftstate.Protected || a.Primary != p.cfg.ProcessID {
		return
	}
	ctx, cancel := context.WithCancel(context.Background())
	told, before, over := &ipc.Ahead{To: to.ProcessID}, c.over, make(chan struct{})
	if was != nil && was.To.Host == to.ProcessID.Host {
		told.Sent, told.Broke = was.Sent, was.Broke
	}
	c.to, c.told, c.cancel, c.term, c.noted, c.over = *to, told, cancel, a.Term, to.ProcessID.Host, over
	hello := checkpoint.Hello{Guest: a.Guest, Term: a.Term, Primary: a.Primary, Replica: to.ProcessID}
	go func() {
		defer close(over)
		if before != nil {
			<-before
		}
		p.copyAhead(ctx, *to, hello, told)
	}()
}

// expirePreseed stops a pre-seed when its term ends. It drops the change sets once their host has become the replica,
// or is no longer one of the guest's hosts.
func (p *process) followAhead(a raftstate.Assignment) {
	c := &p.copier
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.noted == "" || a.Term <= c.term {
		return
	}
	c.end()
	if a.Replica.Host == c.noted || !slices.Contains(a.Spec.Hosts, c.noted) {
		c.noted = ""
		p.store.DropNotes()
	}
}

// runPreseed retries until ctx ends: the daemon decides when to give up. status is guarded by the preseeder's mutex.
func (p *process) copyAhead(ctx context.Context, to ipc.Peer, hello checkpoint.Hello, told *ipc.Ahead) {
	tell := func(change func(*ipc.Ahead)) {
		p.copier.mu.Lock()
		defer p.copier.mu.Unlock()
		change(told)
	}
	for pause := aheadRests; ; pause = min(2*pause, aheadAgainMax) {
		err := p.copyRounds(ctx, to, hello, tell)
		if ctx.Err() != nil {
			return
		}
		p.log.Warn("copy the disks ahead", zap.Stringer("to", to.ProcessID), zap.Error(err))
		tell(func(t *ipc.Ahead) { t.Ready, t.Error = false, err.Error() })
		if !throttle.Sleep(ctx, pause) {
			return
		}
	}
}

// copyRounds is one attempt, on one connection.
func (p *process) copyRounds(ctx context.Context, to ipc.Peer, hello checkpoint.Hello, tell func(func(*ipc.Ahead))) error {
	conn, err := p.dialAny(ctx, to)
	if err != nil {
		return err
	}
	yielding := lockstep.Yield(conn, fencing.Boot)
	defer yielding.Close()
	defer context.AfterFunc(ctx, func() { yielding.Close() })()
	rest := cpuyield.New(p.machine, fencing.Boot)
	sender, err := preseed.Open(p.store, yielding, hello, func(passed, sent int64) error {
		tell(func(t *ipc.Ahead) { t.Bytes, t.Sent = t.Bytes+passed, t.Sent+sent })
		rest.GiveWay()
		return ctx.Err()
	})
	if err != nil {
		return err
	}
	var all int64
	for _, size := range p.store.Sizes() {
		all += int64(size)
	}
	for round, before, ready := 1, int64(0), false; ; round++ {
		tell(func(t *ipc.Ahead) { t.Round, t.Bytes, t.Of, t.Error = round, 0, all, "" })
		left, err := sender.Round()
		if err != nil {
			tell(func(t *ipc.Ahead) { t.Broke, t.Error = t.Broke+1, err.Error() })
			return err
		}
		ready, before = ready || preseed.Ready(round, before, left), left
		if !ready {
			continue
		}
		tell(func(t *ipc.Ahead) { t.Ready = true })
		p.change("")
		if !throttle.Sleep(ctx, aheadRests) {
			return ctx.Err()
		}
	}
}

// dialAny tries the peer's links in order and returns the first connection that succeeds.
func (p *process) dialAny(ctx context.Context, to ipc.Peer) (_ net.Conn, failed error) {
	for i, address := range to.Addresses() {
		call, cancel := context.WithTimeout(ctx, aheadDial)
		conn, err := p.dial(call, lockstep.Route{ProcessID: to.ProcessID, Address: address, Link: i})
		cancel()
		if err == nil {
			return conn, nil
		}
		failed = errors.Join(failed, err)
	}
	return nil, failed
}

func (p *process) tellAhead(s *ipc.Status) {
	if err := p.roles.Side().Full(); err != nil {
		s.AheadFull = err.Error()
	}
	p.copier.mu.Lock()
	defer p.copier.mu.Unlock()
	if p.copier.told != nil {
		now := *p.copier.told
		s.Ahead = &now
	}
}
