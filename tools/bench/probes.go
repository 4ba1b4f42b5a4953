package bench

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/pollux-ha/pollux/cluster/ipc"
	"github.com/pollux-ha/pollux/console"
	"github.com/pollux-ha/pollux/tools/demo"
	"github.com/pollux-ha/pollux/tools/lincheck"
)

// probeTimeout is one probe's share of the timeout for all rounds.
const probeTimeout = 5 * time.Minute

// probe measures the same thing on the guest with and without a replica.
type probe interface {
	// collect takes either protected or solo samples.
	collect(ctx context.Context, s *stage, protected bool) error
	rows() []Row
}

// stage is the cluster that probes run on.
type stage struct {
	*demo.Stage
	control    *lincheck.Conn // connection for commands to the guest
	primary    string         // the host that runs the guest
	replica    string         // the host of its replica
	replicaOff bool           // the replica's host is powered off
}

// runProbes alternates between protected and solo measurements, so that other load on the machine affects both alike.
func (b *bench) runProbes(ctx context.Context, group []metric) error {
	return b.onStage(ctx, func(s *stage) error { return b.runRounds(ctx, s, group) })
}

// onStage calls measure on a new cluster with a protected guest.
func (b *bench) onStage(ctx context.Context, measure func(*stage) error) (err error) {
	cluster, err := demo.NewStage(ctx, b.logf)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, cluster.Close(err != nil)) }()
	s := &stage{Stage: cluster}
	c, err := cluster.Dial(ctx)
	if err != nil {
		return fmt.Errorf("connect to the guest: %w", err)
	}
	s.control = lincheck.NewConn(c)
	defer s.control.Close()
	return measure(s)
}

func (b *bench) runRounds(ctx context.Context, s *stage, group []metric) error {
	var t sampleSet
	var probes []probe
	for _, m := range group {
		probes = append(probes, m.probe(b, &t))
	}
	defer func() {
		for _, p := range probes {
			for _, r := range p.rows() {
				b.add(r)
			}
		}
	}()
	elections, discarded, intervals := uint64(0), 0, 0
	defer func() {
		b.add(row("P4", "unwanted elections", "elections", samples{float64(elections)}).atMost(0).
			withNote("Raft term changes without a fault, under the load of the other rows, in %d intervals", intervals))
		b.add(row("P4", "protection lost for nothing", "stretches", samples{float64(discarded)}).atMost(0).
			withNote("of %d intervals under load, those in which a false timeout made the guest run solo or fail over; their measurements are discarded", intervals))
	}()
	turns := b.count(8, 2)
	b.logf("warm-up and first baseline")
	err := s.solo(ctx, func() error {
		if err := s.settleAndSample(ctx, probes, false); err != nil {
			return err
		}
		t.rewind()
		return s.sample(ctx, probes, false)
	})
	if err != nil {
		return fmt.Errorf("first baseline: %w", err)
	}
	t.endSolo()
	for turn := 0; turn < turns; {
		b.logf("round %d", turn+1)
		t.mark()
		n, err := b.sampleProtected(ctx, s, probes)
		intervals++
		elections += n
		if errors.Is(err, errStateChanged) && discarded < maxDiscarded*turns {
			b.logf("%v", err)
			discarded++
			t.rewind()
			if _, err := s.AwaitProtected(ctx); err != nil {
				return err
			}
			continue
		}
		if err != nil {
			return fmt.Errorf("round %d, protected: %w", turn+1, err)
		}
		last := turn == turns-1
		if last {
			if err := b.profiles(ctx, s, probes, true); err != nil {
				return err
			}
		}
		err = s.solo(ctx, func() error {
			if err := s.settleAndSample(ctx, probes, false); err != nil || !last {
				return err
			}
			return b.profiles(ctx, s, probes, false)
		})
		if err != nil {
			return fmt.Errorf("round %d, solo: %w", turn+1, err)
		}
		t.endSolo()
		turn++
	}
	return nil
}

// solo calls measure while the replica's host is powered off.
func (s *stage) solo(ctx context.Context, measure func() error) error {
	g, err := s.AwaitProtected(ctx)
	if err != nil {
		return err
	}
	if s.replica, err = s.PowerOffReplica(ctx); err != nil {
		return err
	}
	s.primary, s.replicaOff = g.Primary, true
	if err := measure(); err != nil {
		return err
	}
	s.replicaOff = false
	return s.RestoreReplica(ctx, s.replica)
}

// settleTime is how long the daemons stay busy after a host comes or goes: they start, catch up and sign the new
// events. Without this wait, the first probe would count that as the cost of running protected or solo.
const settleTime = 5 * time.Second

// settleAndSample waits for settleTime, and then has all probes take protected or solo samples.
func (s *stage) settleAndSample(ctx context.Context, probes []probe, protected bool) error {
	if err := s.Undisturbed(func() error { return wait(ctx, settleTime) }); err != nil {
		return err
	}
	return s.sample(ctx, probes, protected)
}

func (s *stage) sample(ctx context.Context, probes []probe, protected bool) error {
	for _, p := range probes {
		if err := p.collect(ctx, s, protected); err != nil {
			return err
		}
	}
	return nil
}

// maxDiscarded is how many intervals may be discarded per requested round before the run fails.
const maxDiscarded = 2

var errStateChanged = errors.New("the state changed during the measurement")

// sampleProtected takes the protected samples of one round, and returns the number of elections during it.
func (b *bench) sampleProtected(ctx context.Context, s *stage, probes []probe) (uint64, error) {
	g, err := s.Refresh(ctx)
	if err != nil {
		return 0, err
	}
	s.primary, s.replica = g.Primary, g.Replica
	before, err := s.RaftTerm(ctx)
	if err != nil {
		return 0, err
	}
	failed := s.settleAndSample(ctx, probes, true)
	now, err := s.Refresh(ctx)
	if err != nil {
		return 0, errors.Join(failed, err)
	}
	after, err := s.RaftTerm(ctx)
	if err != nil {
		return 0, errors.Join(failed, err)
	}
	// A failover explains any other error, so it takes precedence.
	return after - before, cmp.Or(checkUnchanged(g, now), failed)
}

// checkUnchanged returns an error that wraps errStateChanged if the guest's state or term has changed.
func checkUnchanged(before, now *console.Guest) error {
	if now.State != before.State || now.Term != before.Term {
		return fmt.Errorf("the guest was %s on %s in term %d and is %s on %s in term %d (%s): %w",
			before.State, before.Primary, before.Term, now.State, now.Primary, now.Term, now.Detail, errStateChanged)
	}
	return nil
}

// command sends a command to the guest.
func (s *stage) command(args ...string) (lincheck.Reply, error) {
	r, err := s.control.Do(args...)
	if err == nil && r.Type == lincheck.ErrorReply {
		err = fmt.Errorf("the guest rejected %s: %s", args[0], r.Text)
	}
	return r, err
}

// epochs returns the primary's timings of its recent epochs.
func (s *stage) epochs() map[string]Phase {
	status := s.Primary()
	if status == nil {
		return nil
	}
	return epochTimings(status)
}

// counters fetches the primary's current status, and returns it with the time of the reading.
func (s *stage) counters(ctx context.Context) (ipc.Status, time.Time, error) {
	if _, err := s.Refresh(ctx); err != nil {
		return ipc.Status{}, time.Time{}, err
	}
	status := s.Primary()
	if status == nil {
		return ipc.Status{}, time.Time{}, errors.New("the primary reports no status")
	}
	return *status, time.Now(), nil
}

// sampleSet holds the samples of all probes, and can discard those of an invalid interval.
type sampleSet struct {
	all      []*samples
	marks    []int
	soloEnds map[*samples][]int // lengths after each solo interval
}

// samples adds an empty series to the set and returns it.
func (t *sampleSet) samples() *samples {
	s := new(samples)
	t.all, t.marks = append(t.all, s), append(t.marks, 0)
	return s
}

func (t *sampleSet) pair() *pair {
	return &pair{sampleSet: t, protected: t.samples(), solo: t.samples()}
}

func (t *sampleSet) mark() {
	for i, s := range t.all {
		t.marks[i] = len(*s)
	}
}

// rewind discards the samples taken since the last mark.
func (t *sampleSet) rewind() {
	for i, s := range t.all {
		*s = (*s)[:t.marks[i]]
	}
}

// endSolo records the end of a solo interval.
func (t *sampleSet) endSolo() {
	if t.soloEnds == nil {
		t.soloEnds = map[*samples][]int{}
	}
	for _, s := range t.all {
		t.soloEnds[s] = append(t.soloEnds[s], len(*s))
	}
}

// baseline returns the solo throughput: the median, over all protected intervals, of the higher of the solo rates
// before and after the interval.
func (t *sampleSet) baseline(solo *samples) float64 {
	var higher samples
	from, before := 0, 0.0
	for i, to := range t.soloEnds[solo] {
		after := (*solo)[from:to].median()
		if i > 0 {
			higher.add(max(before, after))
		}
		from, before = to, after
	}
	return cmp.Or(higher.median(), solo.median()) // a run can end in its first round
}

// pair holds samples of one quantity with and without protection.
type pair struct {
	sampleSet       *sampleSet
	protected, solo *samples
}

func (p *pair) of(protected bool) *samples {
	if protected {
		return p.protected
	}
	return p.solo
}

// row compares the protected samples with the solo median.
func (p *pair) row(id, name, unit string) Row {
	return row(id, name, unit, *p.protected).against(p.solo.median())
}

func (p *pair) baseline() float64 { return p.sampleSet.baseline(p.solo) }

// rateRow compares two throughputs.
func (p *pair) rateRow(id, name, unit string) Row {
	return row(id, name, unit, *p.protected).against(p.baseline())
}

// wait sleeps for d, or until ctx is done.
func wait(ctx context.Context, d time.Duration) error {
	t := time.NewTimer(d)
	defer t.Stop()
	select {
	case <-t.C:
		return nil
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}
