package netio

import (
	"sync"
	"sync/atomic"

	"github.com/pollux-ha/pollux/vmm/tap"
)

// TapSettings are the settings of a tap that follow the guest's driver. Changing them waits for the kernel's RTNL lock,
// which the driver of a physical NIC can hold for seconds.
type TapSettings struct {
	Offloads tap.Offload
	Queues   int
}

// tapConfig applies the latest TapSettings to a tap.
type tapConfig struct {
	wanted    atomic.Pointer[TapSettings]
	preparing atomic.Bool // a goroutine has yet to read wanted

	mu  sync.Mutex
	tap Tap
}

// ConfigureTap applies settings to the tap. It makes no system call if they are in place.
func (n *Port) ConfigureTap(s TapSettings) error {
	n.config.want(s)
	if err := n.config.apply(); err != nil {
		return err
	}
	n.attached.Store(int32(s.Queues))
	return nil
}

// PrepareTap applies settings in the background, so that a later ConfigureTap does not wait. It is for a NIC that is not
// using its tap, and needs no lock.
func (n *Port) PrepareTap(s TapSettings) {
	if c := &n.config; c.want(s) && !c.preparing.Swap(true) {
		go func() { _ = c.apply() }() // ConfigureTap tries again, and reports the error
	}
}

// want records settings, and reports whether they are new.
func (c *tapConfig) want(s TapSettings) bool {
	if old := c.wanted.Load(); old != nil && *old == s {
		return false
	}
	c.wanted.Store(new(s))
	return true
}

func (c *tapConfig) apply() error {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.preparing.Store(false)
	s := c.wanted.Load()
	if err := c.tap.SetOffloads(s.Offloads); err != nil {
		return err
	}
	return c.tap.SetQueues(s.Queues)
}
