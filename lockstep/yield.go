package lockstep

import (
	"net"
	"sync/atomic"

	"github.com/pollux-ha/pollux/internal/cpuyield"
	"github.com/pollux-ha/pollux/internal/socket"
)

// yieldBytes is how much is written between yields when no output waits for the data.
const yieldBytes = 64 << 10

// newYielder returns the yielder for a goroutine that works on a sync. It yields the CPU to the guest, if the machine
// can report how long the guest waits for one.
func (t *peer) newYielder() *cpuyield.Worker {
	guest, _ := t.cfg.Machine.(cpuyield.Others)
	return cpuyield.New(guest, t.cfg.Now)
}

// cpuYieldConn is a stream's connection. While no output waits for the data, writes yield the CPU to the guest.
type cpuYieldConn struct {
	net.Conn
	yielder    *cpuyield.Worker // used by Write, which is not called concurrently
	background atomic.Bool
	written    atomic.Uint64
}

func (c *cpuYieldConn) Write(p []byte) (n int, err error) {
	c.written.Add(uint64(len(p)))
	if !c.background.Load() {
		return socket.WriteBatched(c.Conn, p)
	}
	for n < len(p) && err == nil {
		var sent int
		sent, err = socket.WriteBatched(c.Conn, p[n:min(n+yieldBytes, len(p))])
		n += sent
		c.yielder.Yield()
	}
	return n, err
}
