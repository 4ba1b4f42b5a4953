package bench

import (
	"context"
	"maps"
	"time"

	"github.com/pollux-ha/pollux/tools/demo"
)

const (
	servingID   = "P2b"
	serveTarget = 0.85
	// serveRequests is the number of requests in one run of redis-benchmark, which takes a few tenths of a second.
	serveRequests = 4000
)

// servingProbe measures P2b: redis-benchmark with 50 clients.
type servingProbe struct {
	b          *bench
	commands   []string
	rate       map[string]*pair    // requests per second
	cpu        map[string]*pair    // microseconds of the primary's CPU time per request
	replicaCPU map[string]*samples // the same for the replica
	perEpoch   map[string]*samples // requests
	pages      map[string]*samples // dirty pages per epoch
	last       map[string]map[string]Phase
}

func newServingProbe(b *bench, t *sampleSet) probe {
	p := &servingProbe{b: b, commands: []string{"SET", "GET"}, rate: map[string]*pair{}, cpu: map[string]*pair{}, replicaCPU: map[string]*samples{},
		perEpoch: map[string]*samples{}, pages: map[string]*samples{}, last: map[string]map[string]Phase{}}
	for _, c := range p.commands {
		p.rate[c], p.cpu[c], p.replicaCPU[c] = t.pair(), t.pair(), t.samples()
		p.perEpoch[c], p.pages[c] = t.samples(), t.samples()
	}
	return p
}

func (p *servingProbe) collect(ctx context.Context, s *stage, protected bool) error {
	for _, command := range p.commands {
		counted, _, err := s.counters(ctx)
		if err != nil {
			return err
		}
		before, err := p.cpuTimes(s, protected)
		if err != nil {
			return err
		}
		runs := p.b.count(4, 3)
		err = s.Undisturbed(func() error {
			for range runs {
				rate, err := demo.RedisRate(ctx, s.Lab, serveRequests, command, "-t", command)
				if err != nil {
					return err
				}
				p.rate[command].of(protected).add(rate)
			}
			return nil
		})
		if err != nil {
			return err
		}
		after, err := p.cpuTimes(s, protected)
		if err != nil {
			return err
		}
		each := func(i int) float64 {
			return float64(after[i]-before[i]) / float64(time.Microsecond) / float64(runs*serveRequests)
		}
		p.cpu[command].of(protected).add(each(0))
		if !protected {
			continue
		}
		p.replicaCPU[command].add(each(1))
		now, _, err := s.counters(ctx)
		if err != nil {
			return err
		}
		if epochs := float64(now.Epochs - counted.Epochs); epochs > 0 {
			p.perEpoch[command].add(float64(runs*serveRequests) / epochs)
			p.pages[command].add(float64(now.DirtyPages-counted.DirtyPages) / epochs)
		}
		p.last[command] = s.epochs()
	}
	return nil
}

func (p *servingProbe) loads(s *stage) []Load {
	var all []Load
	for _, command := range p.commands {
		all = append(all, Load{ID: servingID, Case: command, Run: func(ctx context.Context) (int, error) {
			runs := p.b.count(4, 3)
			for range runs {
				if _, err := demo.RedisRate(ctx, s.Lab, serveRequests, command, "-t", command); err != nil {
					return 0, err
				}
			}
			return runs * serveRequests, nil
		}})
	}
	return all
}

// cpuTimes returns the CPU time used by the primary's and the replica's processes.
func (p *servingProbe) cpuTimes(s *stage, protected bool) (t [2]time.Duration, err error) {
	if t[0], err = s.CPUTime(s.primary); err != nil || !protected {
		return t, err
	}
	t[1], err = s.CPUTime(s.replica)
	return t, err
}

func (p *servingProbe) rows() []Row {
	var rows []Row
	for _, command := range p.commands {
		rate, cpu := p.rate[command], p.cpu[command]
		r := rate.rateRow(servingID, command+", redis-benchmark, 50 clients", "1/s").toReach(serveTarget).
			withNote("guest, replica, daemons and load generator share the CPUs, so the ratio partly reflects CPU time: the \"cpu\" phases give the data-plane time per request")
		r.Phases = maps.Clone(p.last[command])
		if r.Phases == nil {
			r.Phases = make(map[string]Phase)
		}
		for name, of := range map[string]struct {
			unit string
			*samples
		}{
			"cpu primary":        {"us/request", cpu.protected},
			"cpu replica":        {"us/request", p.replicaCPU[command]},
			"cpu solo":           {"us/request", cpu.solo},
			"requests per epoch": {"requests", p.perEpoch[command]},
			"pages per epoch":    {"pages", p.pages[command]},
		} {
			r.Phases[name] = of.phase(of.unit)
		}
		rows = append(rows, r)
	}
	return rows
}
