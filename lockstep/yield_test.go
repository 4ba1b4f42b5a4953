package lockstep

import (
	"bytes"
	"net"
	"testing"
	"time"

	"github.com/pollux-ha/pollux/internal/cpuyield"
)

// crowded simulates a host on which the guest waits whenever another thread runs.
type crowded struct{ now time.Duration }

func (c *crowded) Waited() time.Duration { return c.now }

// recorded is a connection that takes time, and keeps what it got.
type recorded struct {
	net.Conn
	host *crowded
	got  bytes.Buffer
	most int
}

func (r *recorded) Write(p []byte) (int, error) {
	r.host.now += time.Millisecond
	r.most = max(r.most, len(p))
	return r.got.Write(p)
}

func TestPoliteConn(t *testing.T) {
	host := &crowded{}
	to := &recorded{host: host}
	samples := 0
	c := &cpuYieldConn{Conn: to, yielder: cpuyield.New(host, func() time.Duration { samples++; return host.now })}
	data := bytes.Repeat([]byte("0123456789"), 30_000)
	if n, err := c.Write(data); n != len(data) || err != nil || samples > 0 || to.most != len(data) {
		t.Errorf("urgent: %d bytes at once, %v, after %d samples of the guest", to.most, err, samples)
	}
	c.background.Store(true)
	to.got.Reset()
	to.most = 0
	n, err := c.Write(data)
	if n != len(data) || err != nil || !bytes.Equal(to.got.Bytes(), data) {
		t.Errorf("%d of %d bytes are sent, or others: %v", n, len(data), err)
	}
	if to.most != yieldBytes || samples == 0 {
		t.Errorf("%d bytes at once, and %d samples of the guest", to.most, samples)
	}
}
