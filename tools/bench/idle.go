package bench

import (
	"context"
	"errors"
	"time"

	"github.com/pollux-ha/pollux/cluster/ipc"
	"github.com/pollux-ha/pollux/tools/testbed"
)

// Targets of P7.
const (
	idleCPUTarget  = 1  // % of a core, for both hosts together
	idleWireTarget = 10 // kB/s, in both directions together
)

const (
	// idleSettleTime is the wait before P7 takes samples, in which the effects of earlier load are replicated.
	idleSettleTime = 3 * time.Second
	idleInterval   = 5 * time.Second
)

// idleProbe measures P7: the overhead of an idle guest.
type idleProbe struct {
	b       *bench
	cpu     *pair // % of a core, for all data-plane processes
	daemons *pair // % of a core, for the hosts' daemons
	wire    *samples
	control *pair // kB/s on the cluster network
	split   map[string]*samples
}

func newIdleProbe(b *bench, t *sampleSet) probe {
	p := &idleProbe{b: b, cpu: t.pair(), daemons: t.pair(), wire: t.samples(), control: t.pair(), split: make(map[string]*samples)}
	for _, name := range []string{"primary", "replica", "epochs"} {
		p.split[name] = t.samples()
	}
	return p
}

// usage holds the resources that an idle guest has used so far.
type usage struct {
	at               time.Time
	primary, replica time.Duration // CPU time of the data planes
	daemons          time.Duration // CPU time of the hosts' daemons
	wire, control    uint64        // bytes on the replication network and on the cluster network
}

// usage samples the hosts that are powered on.
func (s *stage) usage(protected bool) (u usage, err error) {
	u.at = time.Now()
	if u.primary, err = s.CPUTime(s.primary); err != nil {
		return u, err
	}
	hosts := []string{s.primary}
	if protected {
		hosts = append(hosts, s.replica)
		if u.replica, err = s.CPUTime(s.replica); err != nil {
			return u, err
		}
	}
	for _, host := range hosts {
		n := s.Node(host)
		cpu, err := n.DaemonCPUTime()
		if err != nil {
			return u, err
		}
		u.daemons += cpu
		sent, received, err := n.Traffic(testbed.Cluster)
		if err != nil {
			return u, err
		}
		u.control += sent + received
	}
	sent, received, err := s.Node(s.primary).Traffic(testbed.Replication)
	u.wire = sent + received
	return u, err
}

// share returns used as a percentage of the elapsed time.
func share(used, of time.Duration) float64 { return 100 * used.Seconds() / of.Seconds() }

// kilobytes returns the rate between two byte counts, in kB/s.
func kilobytes(before, after uint64, in time.Duration) float64 {
	return float64(after-before) / 1000 / in.Seconds()
}

func (p *idleProbe) collect(ctx context.Context, s *stage, protected bool) error {
	counted, _, err := s.counters(ctx)
	if err != nil {
		return err
	}
	intervals := p.b.count(3, 3)
	began := time.Now()
	err = s.Undisturbed(func() error {
		if err := wait(ctx, idleSettleTime); err != nil {
			return err
		}
		before, err := s.usage(protected)
		if err != nil {
			return err
		}
		for range intervals {
			if err := wait(ctx, idleInterval); err != nil {
				return err
			}
			now, err := s.usage(protected)
			if err != nil {
				return err
			}
			p.add(before, now, protected)
			before = now
		}
		return nil
	})
	if err != nil || !protected {
		return err
	}
	after, now, err := s.counters(ctx)
	if err == nil && after.Epochs < counted.Epochs {
		err = errors.New("the primary's process has changed")
	}
	if err == nil {
		p.split["epochs"].add(float64(after.Epochs-counted.Epochs) / now.Sub(began).Seconds())
	}
	return err
}

// add records the usage between two samples.
func (p *idleProbe) add(before, now usage, protected bool) {
	took := now.at.Sub(before.at)
	primary, replica := share(now.primary-before.primary, took), share(now.replica-before.replica, took)
	p.cpu.of(protected).add(primary + replica)
	p.daemons.of(protected).add(share(now.daemons-before.daemons, took))
	p.control.of(protected).add(kilobytes(before.control, now.control, took))
	if protected {
		p.split["primary"].add(primary)
		p.split["replica"].add(replica)
		p.wire.add(kilobytes(before.wire, now.wire, took))
	}
}

func (p *idleProbe) loads(s *stage) []Load { return []Load{s.steady("P7", "idle", idleInterval)} }

func (p *idleProbe) rows() []Row {
	const core = "% of a core"
	cpu := row("P7", "idle guest, processor time of its processes on both hosts", core, *p.cpu.protected).atMost(idleCPUTarget).withBaseline(p.cpu.solo.median()).
		withNote("the guest and the daemons are idle for %s; the baseline is the same guest running solo. "+
			"Epochs are per second, including the end of the preceding load. The remainder is heartbeats, which each process sends and receives every %s", idleInterval, ipc.DefaultHeartbeat)
	cpu.Phases = map[string]Phase{
		"primary": p.split["primary"].phase(core), "replica": p.split["replica"].phase(core), "epochs": p.split["epochs"].phase("1/s"),
	}
	return []Row{
		cpu,
		row("P7", "idle guest, between its hosts' processes", "kB/s", *p.wire).atMost(idleWireTarget).withBaseline(0).
			withNote("Ethernet frames in both directions, counted at the replication interface; a solo guest sends nothing there"),
		row("P7", "idle guest, daemons of its hosts", core, *p.daemons.protected).withBaseline(p.daemons.solo.median()).
			withNote("shared by all guests; the baseline is one host's daemon, because the other host is off"),
		row("P7", "idle guest, network of the daemons", "kB/s", *p.control.protected).withBaseline(p.control.solo.median()).
			withNote("Raft, gossip and RPC traffic, shared by all guests, at the interfaces of both hosts; the baseline is one host"),
	}
}
