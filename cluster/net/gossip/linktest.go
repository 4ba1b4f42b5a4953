package gossip

import (
	"math/rand/v2"
	"net"
	"net/netip"
	"slices"

	"golang.org/x/sync/errgroup"
)

const (
	// testPings to one member all return with a probability below 0.1 % if a fifth of the packets are lost in either
	// direction.
	testPings = 32
	// testedMembers is enough for one of them to work after a single fault.
	testedMembers = 3
)

// LinkWorks reports whether some other member answers every ping of a burst. That takes one round trip on a good link,
// whatever the state of the other members, and otherwise memberlist's probe timeout. Concurrent callers share one test.
func (l *List) LinkWorks() bool {
	works, _, _ := l.linkTest.Do("", func() (any, error) { return l.testLink(), nil })
	return works == true
}

func (l *List) testLink() bool {
	others := slices.DeleteFunc(l.Members(), func(m Member) bool { return m.Name == l.o.Name || m.State != Alive })
	rand.Shuffle(len(others), func(i, j int) { others[i], others[j] = others[j], others[i] })
	others = others[:min(len(others), testedMembers)]
	results := make(chan error, len(others))
	for _, m := range others {
		go func() { results <- l.pingBurst(m) }()
	}
	for range others {
		if <-results == nil {
			return true
		}
	}
	return false
}

func (l *List) pingBurst(m Member) error {
	address, err := netip.ParseAddrPort(m.Address)
	if err != nil {
		return err
	}
	var pings errgroup.Group
	for range testPings {
		pings.Go(func() error {
			_, err := l.list.Ping(m.Name, net.UDPAddrFromAddrPort(address))
			return err
		})
	}
	return pings.Wait()
}
