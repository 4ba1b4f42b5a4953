package dialer

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/pollux-ha/pollux/checkpoint"
	"github.com/pollux-ha/pollux/cluster/ipc"
	"github.com/pollux-ha/pollux/lockstep/multipath"
)

const (
	probeDialTimeout = time.Second
	probeRetryDelay  = 250 * time.Millisecond // before a failed link is tried again
	fullEvery        = 10                     // every tenth probe uses full-size packets
	// probeSilences is how many silence timeouts a probe may go unanswered before a new connection is tried. The old
	// one would be slow to notice that the link is back.
	probeSilences = 5
)

// trial is the question that a probe connection should answer.
type trial int

const (
	noTrial    trial = iota
	smallTrial       // full-size packets got no answer: do small ones?
	fullTrial        // small ones do: do full-size ones now, so that the link was only briefly down?
)

// probeLink probes one link until ctx ends.
func (c *Dialer) probeLink(ctx context.Context, set *multipath.Set, i int, p ipc.Peer) {
	what := noTrial
	for ctx.Err() == nil {
		c.cfg.Lock.Lock()
		now := c.cfg.Now()
		r := route(p, set, i, now)
		c.cfg.Lock.Unlock()
		r.Small = r.Small || what == smallTrial
		err := c.probe(ctx, set, i, r, what)
		if ctx.Err() != nil {
			return
		}
		if !errors.Is(err, errRetryFullSize) && !errors.Is(err, errStalled) {
			c.cfg.Lock.Lock()
			now := c.cfg.Now()
			set.Failed(i, now, err.Error())
			if what == fullTrial && errors.Is(err, ErrBlackhole) && !errors.Is(err, errNewBlackhole) {
				set.MarkNarrow(i, now)
			}
			c.cfg.Lock.Unlock()
		}
		switch {
		case what == smallTrial && errors.Is(err, errRetryFullSize):
			what = fullTrial
		case errors.Is(err, errStalled): // repeat the trial
		case what == noTrial && errors.Is(err, ErrBlackhole) && !r.Small:
			what = smallTrial
		default:
			what = noTrial
		}
		select {
		case <-time.After(probeRetryDelay):
		case <-ctx.Done():
		}
	}
}

var (
	errRetryFullSize = errors.New("full packets are tried again")
	errNewBlackhole  = fmt.Errorf("%w any more", ErrBlackhole) // full-size packets arrived earlier
	errStalled       = errors.New("this process was stalled while connecting")
)

// probe connects and sends probes until that fails.
func (c *Dialer) probe(ctx context.Context, set *multipath.Set, i int, r Route, what trial) error {
	dial, cancel := context.WithTimeout(ctx, probeDialTimeout)
	defer cancel()
	began := c.cfg.Now()
	conn, err := c.cfg.Dial(dial, r)
	if err != nil {
		c.cfg.Lock.Lock()
		defer c.cfg.Lock.Unlock()
		if set.Awake(c.cfg.Now()) > began {
			return errStalled
		}
		return err
	}
	defer func() { go conn.Close() }()
	type answer struct {
		sequence uint64
		err      error
	}
	answers, over := make(chan answer, 1), make(chan struct{})
	defer close(over)
	c.work.Go(func() {
		reader := checkpoint.NewReader(conn, nil, checkpoint.DefaultLimits())
		for {
			m, err := reader.Next()
			a := answer{err: err}
			if p, ok := m.(*checkpoint.Probe); ok {
				a.sequence = p.Sequence
			} else if err == nil {
				a.err = fmt.Errorf("a %T instead of a probe", m)
			}
			select {
			case answers <- a:
			case <-over:
				return
			}
			if a.err != nil {
				return
			}
		}
	})
	w := checkpoint.NewWriter(conn)
	tick := time.NewTicker(c.cfg.Heartbeat)
	defer tick.Stop()
	sent, answered, lastReply := uint64(0), uint64(0), c.cfg.Now()
	var sentAt [64]time.Duration
	for {
		select {
		case a := <-answers:
			if a.err != nil {
				return fmt.Errorf("the peer has ended the probes: %w", a.err)
			}
			lastReply, answered = c.cfg.Now(), a.sequence
			c.cfg.Lock.Lock()
			set.Received(i, lastReply, lastReply-sentAt[answered%64])
			c.cfg.Lock.Unlock()
			if what == smallTrial {
				return errRetryFullSize
			}
			continue
		case <-ctx.Done():
			return ctx.Err()
		case <-tick.C:
		}
		c.cfg.Lock.Lock()
		now := c.cfg.Now()
		waits := now - max(sentAt[(answered+1)%64], set.Awake(now))
		late := sent > answered && (waits > probeSilences*c.cfg.Silence || sent-answered == 63)
		alive, retryFullSize := now-c.lastWatch <= c.cfg.Silence, r.Small && answered > 0 && !set.Small(i, now)
		c.cfg.Lock.Unlock()
		switch {
		case retryFullSize:
			return errRetryFullSize
		case late:
			switch { // the first unanswered probe is a full-size one
			case answered == 0:
				return fmt.Errorf("%w: %s", ErrBlackhole, MTUAdvice)
			case answered%fullEvery == 0:
				return fmt.Errorf("%w: %s", errNewBlackhole, MTUAdvice)
			}
			return fmt.Errorf("silent for %v", now-lastReply)
		case !alive:
			continue // a probe must prove that the guest's process runs, not just this goroutine
		}
		padding := 0
		if sent%fullEvery == 0 {
			padding = checkpoint.MaxProbePadding
		}
		sent++
		sentAt[sent%64] = now
		_ = conn.SetWriteDeadline(time.Now().Add(probeDialTimeout))
		if err := w.Write(&checkpoint.Probe{Primary: c.cfg.Self, Replica: r.ProcessID, Sequence: sent, Padding: padding}); err != nil {
			return fmt.Errorf("send a probe: %w", err)
		}
	}
}
