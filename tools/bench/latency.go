package bench

import (
	"context"
	"fmt"
	"time"

	"github.com/pollux-ha/pollux/tools/lincheck"
)

const latencyID = "P3"

// Targets of P3, in milliseconds.
const (
	addedP50Target = 0.5
	addedP99Target = 2
)

// The case names of P3 are a command followed by one of these.
const (
	closedLoopCase = ", one client in a closed loop"
	addedCase      = ", added at "
)

// latencyProbe measures P3: the latency that one client sees in a closed loop.
type latencyProbe struct {
	b        *bench
	commands []string
	took     map[string]*pair // milliseconds
	last     map[string]map[string]Phase
}

func newLatencyProbe(b *bench, t *sampleSet) probe {
	p := &latencyProbe{b: b, commands: []string{"GET", "SET"}, took: map[string]*pair{}, last: map[string]map[string]Phase{}}
	for _, c := range p.commands {
		p.took[c] = t.pair()
	}
	return p
}

func (p *latencyProbe) collect(ctx context.Context, s *stage, protected bool) error {
	const warmUp = 50
	for _, command := range p.commands {
		err := s.Undisturbed(func() error {
			return sendRequests(ctx, s, command, warmUp+p.b.count(400, 200), func(i int, took time.Duration) {
				if i >= warmUp {
					p.took[command].of(protected).addTime(took)
				}
			})
		})
		if err != nil {
			return err
		}
		if protected {
			if _, err := s.Refresh(ctx); err != nil {
				return err
			}
			p.last[command] = s.epochs()
		}
	}
	return nil
}

// sendRequests sends requests from one client in a closed loop, and calls took with the latency of each.
func sendRequests(ctx context.Context, s *stage, command string, requests int, took func(i int, d time.Duration)) error {
	raw, err := s.Dial(ctx)
	if err != nil {
		return fmt.Errorf("connect to the guest: %w", err)
	}
	defer raw.Close()
	if deadline, ok := ctx.Deadline(); ok {
		if err := raw.SetDeadline(deadline); err != nil {
			return fmt.Errorf("set the client timeout: %w", err)
		}
	}
	c := lincheck.NewConn(raw)
	args := []string{command, "latency"}
	if command == "SET" {
		args = append(args, "a value of a usual length, some forty bytes")
	}
	for i := range requests {
		begin := time.Now()
		r, err := c.Do(args...)
		if err != nil {
			return err
		}
		if r.Type == lincheck.ErrorReply {
			return fmt.Errorf("the guest rejected %s: %s", command, r.Text)
		}
		took(i, time.Since(begin))
	}
	return nil
}

func (p *latencyProbe) loads(s *stage) []Load {
	var all []Load
	for _, command := range p.commands {
		all = append(all, Load{ID: latencyID, Case: command, Own: true, Run: func(ctx context.Context) (int, error) {
			n := p.b.count(2000, 500)
			return n, sendRequests(ctx, s, command, n, func(int, time.Duration) {})
		}})
	}
	return all
}

func (p *latencyProbe) rows() []Row {
	var rows []Row
	for _, command := range p.commands {
		took := p.took[command]
		r := took.row(latencyID, command+closedLoopCase, "ms")
		r.Phases = p.last[command]
		rows = append(rows, r)
		if len(*took.protected) == 0 || len(*took.solo) == 0 {
			continue
		}
		with, without := took.protected.quantiles(), took.solo.quantiles()
		added := quantiles{with.p50 - without.p50, with.p90 - without.p90, with.p99 - without.p99}
		for _, a := range []struct {
			at            string
			value, target float64
		}{{"p50", added.p50, addedP50Target}, {"p99", added.p99, addedP99Target}} {
			r := Row{ID: latencyID, Case: command + addedCase + a.at, Unit: "ms", Value: round(a.value),
				P50: round(added.p50), P90: round(added.p90), P99: round(added.p99), Samples: len(*took.protected)}
			rows = append(rows, r.atMost(a.target).withNote("the protected quantile minus the unprotected quantile"))
		}
	}
	return rows
}
