package vmm

import (
	"errors"
	"fmt"
	"sync"
	"time"

	"golang.org/x/sys/unix"

	"github.com/pollux-ha/pollux/vmm/kvm"
)

const (
	// KVM handles HLT without an exit to user space, so idleness is polled. Go's timers are too coarse for these intervals.
	idlePoll = 100 * time.Microsecond
	// idleConfirm is the delay of a second poll: a vCPU that has just got an interrupt counts as blocked until its
	// thread runs.
	idleConfirm = 50 * time.Microsecond
)

// idleWatch polls on the I/O thread, and only while a NotifyIdle callback is pending.
type idleWatch struct {
	m *Machine

	mu       sync.Mutex     // taken after all other locks
	blocking []*kvm.Counter // one for each vCPU; nil: unsupported or closed
	timer    int
	notify   func()
	wasIdle  bool
}

func (w *idleWatch) open(m *Machine) (err error) {
	w.m = m
	if w.timer, err = unix.TimerfdCreate(unix.CLOCK_MONOTONIC, unix.TFD_CLOEXEC|unix.TFD_NONBLOCK); err != nil {
		return fmt.Errorf("create a timerfd: %w", err)
	}
	w.blocking = make([]*kvm.Counter, 0, len(m.vcpus))
	for _, v := range m.vcpus {
		c, err := v.kvm.Counter("blocking")
		if err != nil {
			return w.close() // the guest never counts as idle
		}
		w.blocking = append(w.blocking, c)
	}
	r, err := m.io.add(w.timer, func() {
		if notify := w.poll(); notify != nil {
			notify()
		}
	})
	if err == nil {
		r.notify = true
	}
	return err
}

func (w *idleWatch) close() error {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.blocking == nil {
		return nil
	}
	err := unix.Close(w.timer)
	for _, c := range w.blocking {
		err = errors.Join(err, c.Close())
	}
	w.blocking, w.notify = nil, nil
	return err
}

// NotifyIdle calls fn once, with the device lock held, when all vCPUs are halted and no disk request is in flight. It
// replaces an earlier fn, and nil cancels. The caller may hold any lock. It is only a hint: fn is never called for a
// guest that polls, or if KVM lacks the statistic "blocking".
func (m *Machine) NotifyIdle(fn func()) {
	w := &m.idleWatch
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.blocking != nil && w.notify == nil && fn != nil {
		w.wasIdle = false
		w.arm(idlePoll)
	}
	w.notify = fn
}

func (w *idleWatch) arm(after time.Duration) {
	_ = unix.TimerfdSettime(w.timer, 0, &unix.ItimerSpec{Value: unix.NsecToTimespec(int64(after))}, nil) // the arguments are valid
}

// poll returns the function to call, if any. The caller holds the device lock.
func (w *idleWatch) poll() (notify func()) {
	w.mu.Lock()
	defer w.mu.Unlock()
	switch {
	case w.notify == nil:
	case !w.idle():
		w.wasIdle = false
		w.arm(idlePoll)
	case !w.wasIdle:
		w.wasIdle = true
		w.arm(idleConfirm)
	default:
		notify, w.notify = w.notify, nil
	}
	return notify
}

func (w *idleWatch) idle() bool {
	for _, d := range w.m.devices.disks.all() {
		if d.InFlight() > 0 {
			return false
		}
	}
	for _, c := range w.blocking {
		if blocked, err := c.Value(); err != nil || blocked == 0 {
			return false
		}
	}
	return true
}
