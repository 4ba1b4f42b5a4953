package preflight

import (
	"context"
	"net"
	"sync"
	"time"

	"github.com/pollux-ha/pollux/cluster/hostinfo"
)

const (
	// portTimeout limits a connection attempt. TCP sends three SYNs in that time.
	portTimeout = 5 * time.Second
	// maxOfferedPorts limits the connections that another host can ask for.
	maxOfferedPorts = 2
)

// portOffer asks the other host to connect to ports on which this one listens.
type portOffer struct {
	Address string            `json:"address"`
	Test    hostinfo.PortTest `json:"test"`
}

// offerPorts listens on both ends of replication_ports until release is called. A rule that admits only a part of the
// range misses one of them, and the ports between them stay free for guests. Nothing accepts the connections: the
// kernel's handshake is the answer.
func (s *Preflight) offerPorts(address string) (o *portOffer, release func()) {
	o = &portOffer{Address: address, Test: hostinfo.PortTest{Host: s.deps.Config.Name, Range: s.deps.Config.ReplicationPorts}}
	listeners, err := s.deps.Config.Ports().ListenAtEnds(net.ListenConfig{}, address)
	if err != nil {
		o.Test.Problem = err.Error()
	}
	for _, l := range listeners {
		o.Test.Tried = append(o.Test.Tried, l.Addr().(*net.TCPAddr).Port)
	}
	return o, func() {
		for _, l := range listeners {
			l.Close()
		}
	}
}

// try connects to the offered ports.
func (o *portOffer) try(ctx context.Context) hostinfo.PortTest {
	t := o.Test
	t.Tried, t.Blocked = t.Tried[:min(len(t.Tried), maxOfferedPorts)], nil
	open := make([]bool, len(t.Tried))
	var wg sync.WaitGroup
	for i, port := range t.Tried {
		wg.Go(func() {
			d := net.Dialer{Timeout: portTimeout}
			if c, err := d.DialContext(ctx, "tcp", (&net.TCPAddr{IP: net.ParseIP(o.Address), Port: port}).String()); err == nil {
				open[i] = true
				c.Close()
			}
		})
	}
	wg.Wait()
	for i, port := range t.Tried {
		if !open[i] {
			t.Blocked = append(t.Blocked, port)
		}
	}
	return t
}
