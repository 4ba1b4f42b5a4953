package watchdog

import (
	"errors"
	"fmt"
	"io"
	"sync"
	"time"
)

// File is an open watchdog device.
type File interface {
	io.WriteCloser
	// Info returns the driver's description of itself.
	Info() (Info, error)
	// SetTimeout requests a timeout in seconds, and returns the one that the driver has chosen.
	SetTimeout(seconds int) (int, error)
	// Stop disarms the watchdog. It returns ErrNoWayOut if the driver does not allow that.
	Stop() error
}

// ErrNoWayOut means that a watchdog can't be disarmed, because its driver was loaded with nowayout.
var ErrNoWayOut = errors.New("the watchdog's driver does not let it be disarmed (nowayout)")

// Info describes a driver.
type Info struct {
	Identity string // "Software Watchdog"
	// MagicClose is true if the watchdog can be disarmed.
	MagicClose bool
	// Timeout is true if its timeout can be set.
	Timeout bool
}

const (
	feedsPerTimeout = 4
	reopenAfter     = 30 * time.Second
)

// Watchdog is this host's watchdog. A nil Watchdog does nothing.
type Watchdog struct {
	open    func() (File, error)
	timeout time.Duration
	clock   func() time.Duration
	report  func(what string, err error)

	mu           sync.Mutex
	closed       bool
	file         File // nil if not armed
	noWayOut     bool // it can't be disarmed, and that was reported
	info         Info
	feedInterval time.Duration // shortest time between two feeds
	fed          time.Duration
	failed       time.Duration // when arming last failed, with err
	err          error
	loops        map[string]*loopState
}

// loopState is the state of one registered supervisor loop.
type loopState struct {
	turned, alive bool // since the last feed
	heartbeat     any  // the last sign of life
}

// New returns a disarmed Watchdog. open opens the device. report is called with everything that operators should know,
// and must not block.
func New(open func() (File, error), timeout time.Duration, clock func() time.Duration, report func(what string, err error)) *Watchdog {
	return &Watchdog{open: open, timeout: timeout, clock: clock, report: report, loops: map[string]*loopState{}}
}

// Turn is called by each guest's supervisor loop on every iteration. needed is true if the guest needs the watchdog.
// heartbeat is any value that changes with each sign of life from its data plane.
func (d *Watchdog) Turn(guest string, needed bool, heartbeat any) {
	if d == nil {
		return
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.closed {
		return
	}
	if !needed {
		delete(d.loops, guest)
		if len(d.loops) == 0 {
			d.disarm()
		}
		return
	}
	w := d.loops[guest]
	if w == nil {
		w = &loopState{}
		d.loops[guest] = w
	}
	w.turned = true
	if heartbeat != w.heartbeat {
		w.alive, w.heartbeat = true, heartbeat
	}
	if d.arm() {
		d.feed()
	}
}

// arm opens the device. The caller holds mu.
func (d *Watchdog) arm() bool {
	now := d.clock()
	if d.file != nil {
		return true
	}
	if d.err != nil && now-d.failed < reopenAfter {
		return false
	}
	f, err := d.open()
	if err != nil {
		d.fail(now, fmt.Errorf("open the watchdog device: %w", err))
		return false
	}
	// The watchdog is running now.
	d.file, d.fed, d.err, d.feedInterval = f, now, nil, d.timeout/feedsPerTimeout
	if d.info, err = f.Info(); err != nil {
		d.info = Info{Identity: "unknown"}
	}
	seconds := int((d.timeout + time.Second - 1) / time.Second)
	got, err := f.SetTimeout(seconds)
	if err != nil || got <= 0 {
		// Its timeout is not known, so it is fed at every turn.
		d.feedInterval = 0
		d.report("the watchdog's timeout can't be set; it has its own", err)
	} else {
		d.feedInterval = time.Duration(got) * time.Second / feedsPerTimeout
	}
	for _, w := range d.loops {
		w.turned, w.alive = false, false
	}
	d.report(fmt.Sprintf("watchdog armed: %s, %d s", d.info.Identity, got), nil)
	return true
}

func (d *Watchdog) fail(now time.Duration, err error) {
	d.failed = now
	if d.err == nil || d.err.Error() != err.Error() {
		d.report("the watchdog can't be used: this host is not reset when it hangs", err)
	}
	d.err = err
}

// feed writes to the device if all loops have completed an iteration. The caller holds mu.
func (d *Watchdog) feed() {
	now := d.clock()
	if now-d.fed < d.feedInterval {
		return
	}
	alive := false
	for _, w := range d.loops {
		if !w.turned {
			return
		}
		alive = alive || w.alive
	}
	if !alive {
		return
	}
	if _, err := d.file.Write([]byte{'\n'}); err != nil {
		d.report("feed the watchdog", err) // retried at the next turn; if it keeps failing, the host is reset
		return
	}
	d.fed = now
	for _, w := range d.loops {
		w.turned, w.alive = false, false
	}
}

// Idle is called about once per second. It feeds a watchdog that no guest needs and that can't be disarmed: the host
// has no guest to lose, and no reason to be reset.
func (d *Watchdog) Idle() {
	if d == nil {
		return
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.file == nil || len(d.loops) > 0 || d.clock()-d.fed < d.feedInterval {
		return
	}
	if _, err := d.file.Write([]byte{'\n'}); err != nil {
		d.report("feed the watchdog", err)
		return
	}
	d.fed = d.clock()
}

// Resume takes over a watchdog that an earlier daemon has left running. It disarms the watchdog, or leaves it to Idle
// if that is not possible.
func (d *Watchdog) Resume() {
	if d == nil {
		return
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	if !d.closed && len(d.loops) == 0 && d.arm() {
		d.disarm()
	}
}

// disarm stops the watchdog, and closes it unless it stays armed. The caller holds mu.
func (d *Watchdog) disarm() {
	if d.file == nil || d.noWayOut && !d.closed { // the kernel logs a line for each refusal
		return
	}
	noWayOut := errors.Is(d.file.Stop(), ErrNoWayOut)
	if noWayOut && !d.closed {
		d.noWayOut = true
		d.report("the watchdog stays armed, and is fed though no guest needs it", ErrNoWayOut)
		return
	}
	_, err := d.file.Write([]byte{'V'})
	err = errors.Join(err, d.file.Close())
	d.file = nil
	switch {
	case err != nil:
		d.report("the watchdog could not be disarmed: the host will be reset unless another process feeds it", err)
	case noWayOut:
		d.report("the watchdog stays armed: the host is reset unless a daemon takes it up in time", ErrNoWayOut)
	case !d.info.MagicClose:
		d.report("watchdog closed; its driver does not report that this disarms it", nil)
	default:
		d.report("watchdog disarmed", nil)
	}
}

// Close disarms the watchdog permanently.
func (d *Watchdog) Close() {
	if d == nil {
		return
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	d.closed = true
	d.disarm()
}

// State is a watchdog's status.
type State struct {
	Armed    bool
	Identity string
	Err      error // why it is not armed although it should be
}

// State returns the current status.
func (d *Watchdog) State() State {
	if d == nil {
		return State{}
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	return State{Armed: d.file != nil, Identity: d.info.Identity, Err: d.err}
}
