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
	crossingID = "P11"
	// linkDelayTarget is the required fraction of the ideal throughput, which is that of an unprotected guest with one
	// round trip added to each reply.
	crossingTarget = 0.85
	// linkDelayWarmUp is the number of requests that the data plane needs to adapt to a new link delay.
	crossingWarmUp = 40
	// linkDelayRequests is the number of requests in one single-client sample.
	crossingRequests = 50
)

// linkDelayProbe measures P11: the link between the hosts is delayed, while that to the clients is not.
type crossing struct {
	tape    *tape
	b       *bench
	missing error // why this machine cannot delay a link; nil if it can
	near    crowds
	far     []distance // one for each round-trip time
}

// delayedLink is a round-trip time added to the link between the hosts, and the rates measured with it.
type distance struct {
	trip time.Duration
	crowds
}

// clientRates holds requests per second, by number of clients.
type crowds struct{ one, fifty *samples }

func newCrowds(t *tape) crowds { return crowds{one: t.samples(), fifty: t.samples()} }

func newCrossing(b *bench, t *tape) probe {
	p := &crossing{b: b, tape: t, near: newCrowds(t)}
	for _, trip := range []time.Duration{100 * time.Microsecond, time.Millisecond, 5 * time.Millisecond, 20 * time.Millisecond} {
		p.far = append(p.far, distance{trip: trip, crowds: newCrowds(t)})
	}
	return p
}

func (p *crossing) half(ctx context.Context, s *stage, protected bool) (err error) {
	if p.missing != nil {
		return nil
	}
	if !protected {
		return p.measure(ctx, s, p.near)
	}
	defer func() {
		if p.missing == nil {
			err = errors.Join(err, s.lengthen(0))
		}
	}()
	for _, l := range p.far {
		if err := s.lengthen(l.trip); errors.Is(err, testbed.ErrNoImpairment) {
			p.missing = err
			p.b.tell("%s is skipped: %v; as root: modprobe sch_netem", crossingID, err)
			return nil
		} else if err != nil {
			return err
		}
		if err := p.measure(ctx, s, l.crowds); err != nil {
			return fmt.Errorf("with %v of added round-trip time between the hosts: %w", l.trip, err)
		}
	}
	return nil
}

// setLinkDelay adds trip to the round-trip time of the replication link, half in each direction.
func (s *stage) lengthen(trip time.Duration) error {
	for _, way := range []testbed.Way{testbed.Inbound, testbed.Outbound} {
		if err := s.Node(s.replica).Impair(testbed.Replication, way, testbed.Impairment{Delay: trip / 2}); err != nil {
			return err
		}
	}
	return nil
}

func (p *crossing) measure(ctx context.Context, s *stage, c crowds) error {
	return s.Undisturbed(func() error {
		for range p.b.count(3, 2) {
			var took time.Duration
			err := ask(ctx, s, "SET", crossingWarmUp+crossingRequests, func(i int, d time.Duration) {
				if i >= crossingWarmUp {
					took += d
				}
			})
			if err != nil {
				return err
			}
			c.one.add(crossingRequests / took.Seconds())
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
func (p *crossing) loads(s *stage) []Load {
	if p.missing != nil {
		return nil
	}
	far := func(run func(context.Context) (int, error)) func(context.Context) (int, error) {
		return func(ctx context.Context) (int, error) {
			if s.alone {
				return run(ctx)
			}
			if err := s.lengthen(time.Millisecond); err != nil {
				return 0, err
			}
			n, err := run(ctx)
			return n, errors.Join(err, s.lengthen(0))
		}
	}
	return []Load{
		{ID: crossingID, Case: "SET, one client, round trip of 1 ms more", Own: true, Run: far(func(ctx context.Context) (int, error) {
			n := p.b.count(2000, 500)
			return n, ask(ctx, s, "SET", n, func(int, time.Duration) {})
		})},
		{ID: crossingID, Case: "SET, 50 clients, round trip of 1 ms more", Run: far(func(ctx context.Context) (int, error) {
			_, err := demo.RedisRate(ctx, s.Lab, 3*serveRequests, "SET", "-t", "SET")
			return 3 * serveRequests, err
		})},
	}
}

func (p *crossing) rows() (rows []Row) {
	if p.missing != nil {
		return nil
	}
	for _, clients := range []struct {
		name  string
		count float64
		of    func(crowds) *samples
	}{
		{"one client", 1, func(c crowds) *samples { return c.one }},
		{"50 clients", 50, func(c crowds) *samples { return c.fifty }},
	} {
		alone := p.tape.baseline(clients.of(p.near))
		for _, l := range p.far {
			// The fraction of its throughput that a client keeps if each reply takes one more round trip.
			best := 1 / (1 + alone*l.trip.Seconds()/clients.count)
			rows = append(rows, row(crossingID, fmt.Sprintf("SET, %s, round trip of %s ms more", clients.name, number(milliseconds(l.trip))), "1/s", *clients.of(l.crowds)).
				against(alone).toReach(round(crossingTarget*best)).
				noted("clients run in a closed loop. Only the replication link is delayed. The target is %s of the unprotected throughput with that round trip added to each reply", number(crossingTarget)))
		}
	}
	return rows
}
