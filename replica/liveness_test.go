package replica

import (
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pollux-ha/pollux/checkpoint"
	"github.com/pollux-ha/pollux/cluster/link"
	"github.com/pollux-ha/pollux/cluster/pact"
)

// swappedMemory delays the next access to a page.
type swappedMemory struct {
	checkpoint.Base
	delay atomic.Int64
}

func (m *swappedMemory) Page(i int) []byte {
	time.Sleep(time.Duration(m.delay.Swap(0)))
	return m.Base.Page(i)
}

func TestSilenceBeginsAfterOwnWork(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		start, ram := time.Now().Add(-time.Hour), &swappedMemory{}
		r := newRig(t, func(c *Config) {
			c.Clock, c.Silence, c.Heartbeat = func() time.Duration { return time.Since(start) }, link.DefaultSilence, link.DefaultHeartbeat
			ram.Base, c.RAM = c.RAM, ram
		})
		p := r.protect()
		const work = 500 * time.Millisecond
		ram.delay.Store(int64(work))
		sent := time.Now()
		if _, err := p.enc.Encode(p.w, &checkpoint.Epoch{Number: 2, Term: 2, Pages: []uint32{1}, Data: noise(), State: []byte("s")}); err != nil {
			t.Fatal(err)
		}
		c := <-r.h.proposals
		if after := time.Since(sent) - work; c.Kind != pact.Promote || after < link.DefaultSilence || after > 2*link.DefaultSilence {
			t.Errorf("%s %v after the end of its work", c.Kind, after)
		}
	})
}
