package display

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"time"
)

const (
	// minPollInterval is the pause between screen reads while a viewer waits for a change. On a slow or busy host it is
	// pollBackoffFactor times the duration of a read, up to maxPollInterval, to leave the CPU to the guest.
	lookEvery, restMax = 100 * time.Millisecond, 2 * time.Second
	restFactor         = 20
	// idleTimeout is how long the frame buffers are kept without a viewer.
	forgetAfter = time.Minute
	// minKeyInterval is the minimum time between events other than mouse motions. Events that the network has bunched
	// would overflow the input queues of a guest's applications, and a click could overtake its modifier key.
	strokeEvery = 10 * time.Millisecond
	// busyTimeout is how long an event waits for a guest that does not read its keyboard.
	busyFor = 5 * time.Second
)

// Frame is the content of a screen.
type Frame struct {
	Width, Height int    // 0 if the display is off
	Pixels        []byte // row by row; blue, green, red and a padding byte
	CapsLock      bool
}

// Machine is what a Monitor needs of vmm.Machine.
type Machine interface {
	// ReadScreen overwrites f, without pausing the guest.
	ReadScreen(f *Frame) error
	// InjectEvent drops an event unless its number is higher than the viewer's last one. After ErrBusy it must be
	// retried.
	GiveEvent(viewer, number uint64, e Event) error
	// ReleaseInput releases all keys and buttons.
	LetGo()
}

// Commit waits until a failover can no longer undo what the guest has done so far.
type Commit func(context.Context) error

// Unprotected is NewMonitor's running argument for a guest without a replica.
func Unprotected() Commit { return func(context.Context) error { return nil } }

// Monitor is the Source of a local machine.
type Monitor struct {
	machine Machine
	running func() Commit
	busyFor time.Duration

	looking turn // guards fb, next, read and nextRead
	film    *film
	next    Frame
	read    time.Time // when the read of fb's frame began
	rested  time.Time // earliest time of the next read

	typing turn // guards lastKey
	struck time.Time
	heard  atomic.Pointer[time.Time] // nil if there was none
}

// NewMonitor returns a Monitor for m. running returns the Commit of the guest's current run on this host, or nil if it
// does not run here.
func NewMonitor(m Machine, running func() Commit) *Monitor {
	return &Monitor{machine: m, running: running, busyFor: busyFor, looking: make(turn, 1), typing: make(turn, 1)}
}

var errElsewhere = fmt.Errorf("%w: it has left its host", ErrAway)

// ctxMutex is a mutex whose wait can be cancelled.
type turn chan struct{}

func (t turn) take(ctx context.Context) error {
	select {
	case t <- struct{}{}:
		return nil
	case <-ctx.Done():
		return away(ctx.Err())
	}
}

func (t turn) give() { <-t }

func away(err error) error {
	if err == nil {
		return nil
	}
	return fmt.Errorf("%w: %w", ErrAway, err)
}

func sleep(ctx context.Context, d time.Duration) error {
	if d > 0 {
		select {
		case <-time.After(d):
		case <-ctx.Done():
		}
	}
	return away(ctx.Err())
}

// Poll implements Source.
func (m *Monitor) Look(ctx context.Context, after string, wait time.Duration) (*Picture, error) {
	for end := time.Now().Add(min(wait, MaxWait)); ; {
		p, err := m.look(ctx, after)
		if err != nil || p.Next != after || !time.Now().Before(end) {
			return p, err
		}
	}
}

// pollOnce returns a frame that was read after the call began. Concurrent callers share one read.
func (m *Monitor) look(ctx context.Context, after string) (*Picture, error) {
	asked := time.Now()
	if err := m.looking.take(ctx); err != nil {
		return nil, err
	}
	defer m.looking.give()
	if m.film == nil || !m.read.After(asked) {
		if err := m.refresh(ctx); err != nil {
			return nil, err
		}
	}
	return m.film.since(after)
}

// refresh reads the screen. Everything in the copy was drawn before the current epoch ends, so that epoch's commit
// covers it.
func (m *Monitor) refresh(ctx context.Context) error {
	if err := sleep(ctx, time.Until(m.rested)); err != nil {
		return err
	}
	began, commit := time.Now(), m.running()
	if commit == nil {
		return errElsewhere
	}
	if err := m.machine.ReadScreen(&m.next); err != nil {
		return fmt.Errorf("read the screen: %w", err)
	}
	changed := m.film == nil || !m.film.shows(&m.next)
	m.rested = time.Now().Add(min(max(lookEvery, restFactor*time.Since(began)), restMax))
	if changed {
		if err := commit(ctx); err != nil {
			return away(err)
		}
		m.film = m.film.with(&m.next)
	}
	m.read = began
	return nil
}

// SendInput implements Source.
func (m *Monitor) Give(ctx context.Context, in Input) error {
	if err := in.Check(); err != nil {
		return err
	}
	commit := m.running()
	if commit == nil {
		return errElsewhere
	}
	if err := m.give(ctx, in); err != nil {
		return err
	}
	return away(commit(ctx))
}

func (m *Monitor) give(ctx context.Context, in Input) error {
	if err := m.typing.take(ctx); err != nil {
		return err
	}
	defer m.typing.give()
	for i, e := range in.Events {
		if !e.moves() {
			if err := sleep(ctx, strokeEvery-time.Since(m.struck)); err != nil {
				return err
			}
		}
		if err := m.offer(ctx, in.Viewer, in.First+uint64(i), e); err != nil {
			return err
		}
		if !e.moves() {
			m.struck = time.Now()
		}
	}
	return nil
}

// inject passes an event to the machine, retrying while its queue is full.
func (m *Monitor) offer(ctx context.Context, viewer, number uint64, e Event) error {
	for began := time.Now(); ; {
		now := time.Now()
		m.heard.Store(&now)
		err := m.machine.GiveEvent(viewer, number, e)
		if !errors.Is(err, ErrBusy) || now.Sub(began) > m.busyFor {
			return err
		}
		if err := sleep(ctx, strokeEvery); err != nil {
			return err
		}
	}
}

// Run releases abandoned keys and frees idle buffers until ctx is done. That includes keys that were down on the
// guest's previous host.
func (m *Monitor) Run(ctx context.Context) {
	for sleep(ctx, time.Second) == nil {
		m.tidy(time.Now())
	}
}

func (m *Monitor) tidy(now time.Time) {
	if heard := m.heard.Load(); (heard == nil || now.Sub(*heard) > HoldFor) && m.running() != nil {
		m.machine.LetGo()
	}
	select {
	case m.looking <- struct{}{}:
		if now.Sub(m.read) > forgetAfter {
			m.film, m.next = nil, Frame{}
		}
		m.looking.give()
	default:
	}
}
