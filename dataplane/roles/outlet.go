package roles

import (
	"sync/atomic"

	"github.com/pollux-ha/pollux/lockstep"
)

// Outlet routes the machine's output to the current engine. Without an engine it drops the output; a replica's machine
// does not normally run. The zero value is ready to use.
type Outlet struct {
	engine atomic.Pointer[lockstep.Engine]
}

// Transmit forwards a frame that the guest sends.
func (o *Outlet) Transmit(nic int, frame []byte) {
	if e := o.engine.Load(); e != nil {
		e.Transmit(nic, frame)
	}
}

// Console forwards the guest's console output.
func (o *Outlet) Console(p []byte) {
	if e := o.engine.Load(); e != nil {
		e.Console(p)
	}
}

// Agent forwards the guest agent's output.
func (o *Outlet) Agent(p []byte) {
	if e := o.engine.Load(); e != nil {
		e.Agent(p)
	}
}

// DiskWritten forwards a completed disk write.
func (o *Outlet) DiskWritten(disk int, offset int64, data []byte) (kept bool) {
	e := o.engine.Load()
	return e != nil && e.DiskWritten(disk, offset, data)
}

// DiskZeroed forwards a zeroed disk range.
func (o *Outlet) DiskZeroed(disk int, offset, n int64, unmap bool) {
	if e := o.engine.Load(); e != nil {
		e.DiskZeroed(disk, offset, n, unmap)
	}
}

// Pause is called while the machine is paused, and reports whether it should resume.
func (o *Outlet) Pause(p lockstep.Pause) bool {
	if e := o.engine.Load(); e != nil {
		return e.OnPause(p)
	}
	return true
}
