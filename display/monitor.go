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
	minPollInterval, maxPollInterval = 100 * time.Millisecond, 2 * time.Second
	pollBackoffFactor                = 20
	// idleTimeout is how long the frame buffers are kept without a viewer.
	idleTimeout = time.Minute
	// minKeyInterval is the minimum time between events other than mouse motions. Events that the network has bunched
	// would overflow the input queues of a guest's applications, and a click could overtake its modifier key.
	minKeyInterval = 10 * time.Millisecond
	// busyTimeout is how long an event waits for a guest that does not read its keyboard.
	busyTimeout = 5 * time.Second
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
	InjectEvent(viewer, number uint64, e Event) error
	// ReleaseInput releases all keys and buttons.
	ReleaseInput()
}

// Commit waits until a failover can no longer undo what the guest has done so far.
type Commit func(context.Context) error

// Unprotected is NewMonitor's running argument for a guest without a replica.
func Unprotected() Commit { return func(context.Context) error { return nil } }

// Monitor is the Source of a local machine.
type Monitor struct {
	machine     Machine
	running     func() Commit
	busyTimeout time.Duration

	frameMu  ctxMutex // guards fb, next, read and nextRead
	fb       *framebuffer
	next     Frame
	read     time.Time // when the read of fb's frame began
	nextRead time.Time // earliest time of the next read

	inputMu   ctxMutex // guards lastKey
	lastKey   time.Time
	lastInput atomic.Pointer[time.Time] // nil if there was none
}

// NewMonitor returns a Monitor for m. running returns the Commit of the guest's current run on this host, or nil if it
// does not run here.
func NewMonitor(m Machine, running func() Commit) *Monitor {
	return &Monitor{machine: m, running: running, busyTimeout: busyTimeout, frameMu: make(ctxMutex, 1), inputMu: make(ctxMutex, 1)}
}

var errElsewhere = fmt.Errorf("%w: it has left its host", ErrUnavailable)

// ctxMutex is a mutex whose wait can be cancelled.
type ctxMutex chan struct{}

func (t ctxMutex) lock(ctx context.Context) error {
	select {
	case t <- struct{}{}:
		return nil
	case <-ctx.Done():
		return unavailable(ctx.Err())
	}
}

func (t ctxMutex) unlock() { <-t }

func unavailable(err error) error {
	if err == nil {
		return nil
	}
	return fmt.Errorf("%w: %w", ErrUnavailable, err)
}

func sleep(ctx context.Context, d time.Duration) error {
	if d > 0 {
		select {
		case <-time.After(d):
		case <-ctx.Done():
		}
	}
	return unavailable(ctx.Err())
}

// Poll implements Source.
func (m *Monitor) Poll(ctx context.Context, after string, wait time.Duration) (*Update, error) {
	for end := time.Now().Add(min(wait, MaxWait)); ; {
		p, err := m.pollOnce(ctx, after)
		if err != nil || p.Next != after || !time.Now().Before(end) {
			return p, err
		}
	}
}

// pollOnce returns a frame that was read after the call began. Concurrent callers share one read.
func (m *Monitor) pollOnce(ctx context.Context, after string) (*Update, error) {
	asked := time.Now()
	if err := m.frameMu.lock(ctx); err != nil {
		return nil, err
	}
	defer m.frameMu.unlock()
	if m.fb == nil || !m.read.After(asked) {
		if err := m.refresh(ctx); err != nil {
			return nil, err
		}
	}
	return m.fb.since(after)
}

// refresh reads the screen. Everything in the copy was drawn before the current epoch ends, so that epoch's commit
// covers it.
func (m *Monitor) refresh(ctx context.Context) error {
	if err := sleep(ctx, time.Until(m.nextRead)); err != nil {
		return err
	}
	began, commit := time.Now(), m.running()
	if commit == nil {
		return errElsewhere
	}
	if err := m.machine.ReadScreen(&m.next); err != nil {
		return fmt.Errorf("read the screen: %w", err)
	}
	changed := m.fb == nil || !m.fb.equals(&m.next)
	m.nextRead = time.Now().Add(min(max(minPollInterval, pollBackoffFactor*time.Since(began)), maxPollInterval))
	if changed {
		if err := commit(ctx); err != nil {
			return unavailable(err)
		}
		m.fb = m.fb.update(&m.next)
	}
	m.read = began
	return nil
}

// SendInput implements Source.
func (m *Monitor) SendInput(ctx context.Context, in Input) error {
	if err := in.Check(); err != nil {
		return err
	}
	commit := m.running()
	if commit == nil {
		return errElsewhere
	}
	if err := m.injectAll(ctx, in); err != nil {
		return err
	}
	return unavailable(commit(ctx))
}

func (m *Monitor) injectAll(ctx context.Context, in Input) error {
	if err := m.inputMu.lock(ctx); err != nil {
		return err
	}
	defer m.inputMu.unlock()
	for i, e := range in.Events {
		if !e.moves() {
			if err := sleep(ctx, minKeyInterval-time.Since(m.lastKey)); err != nil {
				return err
			}
		}
		if err := m.inject(ctx, in.Viewer, in.First+uint64(i), e); err != nil {
			return err
		}
		if !e.moves() {
			m.lastKey = time.Now()
		}
	}
	return nil
}

// inject passes an event to the machine, retrying while its queue is full.
func (m *Monitor) inject(ctx context.Context, viewer, number uint64, e Event) error {
	for began := time.Now(); ; {
		now := time.Now()
		m.lastInput.Store(&now)
		err := m.machine.InjectEvent(viewer, number, e)
		if !errors.Is(err, ErrBusy) || now.Sub(began) > m.busyTimeout {
			return err
		}
		if err := sleep(ctx, minKeyInterval); err != nil {
			return err
		}
	}
}

// Run releases abandoned keys and frees idle buffers until ctx is done. That includes keys that were down on the
// guest's previous host.
func (m *Monitor) Run(ctx context.Context) {
	for sleep(ctx, time.Second) == nil {
		m.cleanUp(time.Now())
	}
}

func (m *Monitor) cleanUp(now time.Time) {
	if last := m.lastInput.Load(); (last == nil || now.Sub(*last) > HoldTimeout) && m.running() != nil {
		m.machine.ReleaseInput()
	}
	select {
	case m.frameMu <- struct{}{}:
		if now.Sub(m.read) > idleTimeout {
			m.fb, m.next = nil, Frame{}
		}
		m.frameMu.unlock()
	default:
	}
}
