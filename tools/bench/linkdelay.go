package bench

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/pollux-ha/pollux/tools/demo"
	"github.com/pollux-ha/pollux/tools/testbed"
)

const (
	linkDelayID = "P11"
	// linkDelayTarget is the required fraction of the ideal throughput, which is that of an unprotected guest with one
	// round trip added to each reply.
	linkDelayTarget = 0.85
	// linkDelayWarmUp is the number of requests that the data plane needs to adapt to a new link delay.
	linkDelayWarmUp = 40
	// linkDelayRequests is the number of requests in one single-client sample.
	linkDelayRequests = 50
)

// linkDelayProbe measures P11: the link between the hosts is delayed, while that to the clients is not.
type linkDelayProbe struct {
	sampleSet *sampleSet
	b         *bench
	missing   error // why this machine cannot delay a link; nil if it can
	near      clientRates
	far       []delayedLink // one for each round-trip time
}

// delayedLink is a round-trip time added to the link between the hosts, and the rates measured with it.
type delayedLink struct {
	rtt time.Duration
	clientRates
}

// clientRates holds requests per second, by number of clients.
type clientRates struct{ one, fifty *samples }

func newClientRates(t *sampleSet) clientRates {
	return clientRates{one: t.samples(), fifty: t.samples()}
}

func newLinkDelayProbe(b *bench, t *sampleSet) probe {
	p := &linkDelayProbe{b: b, sampleSet: t, near: newClientRates(t)}
	for _, trip := range []time.Duration{100 * time.Microsecond, time.Millisecond, 5 * time.Millisecond, 20 * time.Millisecond} {
		p.far = append(p.far, delayedLink{rtt: trip, clientRates: newClientRates(t)})
	}
	return p
}

func (p *linkDelayProbe) collect(ctx context.Context, s *stage, protected bool) (err error) {
	if p.missing != nil {
		return nil
	}
	if !protected {
		return p.measure(ctx, s, p.near)
	}
	defer func() {
		if p.missing == nil {
			err = errors.Join(err, s.setLinkDelay(0))
		}
	}()
	for _, l := range p.far {
		if err := s.setLinkDelay(l.rtt); errors.Is(err, testbed.ErrNoImpairment) {
			p.missing = err
			p.b.logf("%s is skipped: %v; as root: modprobe sch_netem", linkDelayID, err)
			return nil
		} else if err != nil {
			return err
		}
		if err := p.measure(ctx, s, l.clientRates); err != nil {
			return fmt.Errorf("with %v of added round-trip time between the hosts: %w", l.rtt, err)
		}
	}
	return nil
}

// setLinkDelay adds trip to the round-trip time of the replication link, half in each direction.
func (s *stage) setLinkDelay(trip time.Duration) error {
	for _, way := range []testbed.Direction{testbed.Inbound, testbed.Outbound} {
		if err := s.Node(s.replica).Impair(testbed.Replication, way, testbed.Impairment{Delay: trip / 2}); err != nil {
			return err
		}
	}
	return nil
}

func (p *linkDelayProbe) measure(ctx context.Context, s *stage, c clientRates) error {
	return s.Undisturbed(func() error {
		for range p.b.count(3, 2) {
			var took time.Duration
			err := sendRequests(ctx, s, "SET", linkDelayWarmUp+linkDelayRequests, func(i int, d time.Duration) {
				if i >= linkDelayWarmUp {
					took += d
				}
			})
			if err != nil {
				return err
			}
			c.one.add(linkDelayRequests / took.Seconds())
			rate, err := demo.RedisRate(ctx, s.Lab, serveRequests, "SET", "-t", "SET")
			if err != nil {
				return err
			}
			c.fifty.add(rate)
		}
		return nil
	})
}

// loads uses a round trip of 1 ms. With longer ones, the reply time is mostly link delay, which costs no CPU time.
func (p *linkDelayProbe) loads(s *stage) []Load {
	if p.missing != nil {
		return nil
	}
	far := func(run func(context.Context) (int, error)) func(context.Context) (int, error) {
		return func(ctx context.Context) (int, error) {
			if s.replicaOff {
				return run(ctx)
			}
			if err := s.setLinkDelay(time.Millisecond); err != nil {
				return 0, err
			}
			n, err := run(ctx)
			return n, errors.Join(err, s.setLinkDelay(0))
		}
	}
	return []Load{
		{ID: linkDelayID, Case: "SET, one client, round trip of 1 ms more", Own: true, Run: far(func(ctx context.Context) (int, error) {
			n := p.b.count(2000, 500)
			return n, sendRequests(ctx, s, "SET", n, func(int, time.Duration) {})
		})},
		{ID: linkDelayID, Case: "SET, 50 clients, round trip of 1 ms more", Run: far(func(ctx context.Context) (int, error) {
			_, err := demo.RedisRate(ctx, s.Lab, 3*serveRequests, "SET", "-t", "SET")
			return 3 * serveRequests, err
		})},
	}
}

func (p *linkDelayProbe) rows() (rows []Row) {
	if p.missing != nil {
		return nil
	}
	for _, clients := range []struct {
		name  string
		count float64
		of    func(clientRates) *samples
	}{
		{"one client", 1, func(c clientRates) *samples { return c.one }},
		{"50 clients", 50, func(c clientRates) *samples { return c.fifty }},
	} {
		solo := p.sampleSet.baseline(clients.of(p.near))
		for _, l := range p.far {
			// The fraction of its throughput that a client keeps if each reply takes one more round trip.
			best := 1 / (1 + solo*l.rtt.Seconds()/clients.count)
			rows = append(rows, row(linkDelayID, fmt.Sprintf("SET, %s, round trip of %s ms more", clients.name, number(milliseconds(l.rtt))), "1/s", *clients.of(l.clientRates)).
				against(solo).toReach(round(linkDelayTarget*best)).
				withNote("clients run in a closed loop. Only the replication link is delayed. The target is %s of the unprotected throughput with that round trip added to each reply", number(linkDelayTarget)))
		}
	}
	return rows
}
