package campaign

import (
	"context"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"net"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/pollux-ha/pollux/audit"
	"github.com/pollux-ha/pollux/cluster/ipc"
	"github.com/pollux-ha/pollux/cluster/raftstate"
	"github.com/pollux-ha/pollux/console"
	"github.com/pollux-ha/pollux/tools/demo"
	"github.com/pollux-ha/pollux/tools/testbed"
	"github.com/pollux-ha/pollux/vmm/memory"
)

// Options configure a campaign.
type Options struct {
	// Seed determines the plan; 0 picks a random one. The outcome of an incident also depends on timing.
	Seed uint64
	// Length is how long new incidents begin.
	Length time.Duration
	// Most ends it after so many incidents; 0: only Length does.
	Most int
	// Kinds are those wanted; empty: all, but Mode only for a mirrored guest.
	Kinds []Kind
	// Mode is the guest's.
	Mode raftstate.OutputMode
	// Emulated is for a machine on which everything takes several times as long.
	Emulated bool
	// Silence is how long a host may be silent before its peer asks; 0: a default that a busy machine does not reach by itself.
	Silence time.Duration
	// WaitTimeout is the timeout for a state that must be reached; 0: far longer than it ever takes.
	WaitTimeout time.Duration
	Verbose     bool // the daemons log everything
}

// times is a time as this machine needs it.
func (o Options) times(d time.Duration) time.Duration {
	if o.Emulated {
		return 4 * d
	}
	return d
}

func (o Options) waitTimeout() time.Duration {
	if o.WaitTimeout > 0 {
		return o.WaitTimeout
	}
	return o.times(2 * time.Minute)
}

func (o Options) silence() time.Duration {
	switch {
	case o.Silence > 0:
		return o.Silence
	case o.Emulated:
		return 3 * time.Second
	}
	return time.Second
}

// clients is how many clients check what they see.
func (o Options) clients() int {
	if o.Emulated {
		return 4
	}
	return 6
}

// think is a checking client's mean pause. It keeps an hour's history, and the guest's memory, small.
func (o Options) think() time.Duration { return o.times(5 * time.Millisecond) }

// run is a campaign that is going on.
type run struct {
	options  Options
	began    time.Time
	progress io.Writer
	plan     *Plan
	random   *rand.Rand

	stage    *demo.Stage
	lines    *lines
	archive  *archive
	listener *listener
	load     *demo.Load
	report   *Report
	webhook  webhook
	// plannedFrom is the term after which the campaign switches over for its last check; 0: it has not.
	plannedFrom uint64
}

// Run runs a campaign in this session (testbed.InSession), and writes its progress to progress. It returns a report if
// the cluster came up, even with an error, which means that the campaign could not be run.
func Run(ctx context.Context, o Options, progress io.Writer) (*Report, error) {
	if o.Seed == 0 {
		o.Seed = rand.Uint64()
	}
	o.Seed &= 1<<53 - 1 // a JSON number that everybody can read back
	r := &run{
		options: o, began: time.Now(), progress: progress, random: rand.New(rand.NewPCG(o.Seed, 0)),
		archive: newArchive(o.Seed), report: &Report{Seed: o.Seed, LeftOut: make(map[Kind]string)},
	}
	r.progressf("seed %d", o.Seed)
	var err error
	if r.stage, err = demo.NewStageWith(ctx, demo.Options{
		Silence: o.silence(), MinTimeout: o.waitTimeout(), Mode: o.Mode, SpareLink: true, Verbose: o.Verbose,
	}, r.progressf); err != nil {
		return nil, fmt.Errorf("set the cluster up: %w", err)
	}
	err = r.play(ctx)
	// Keep what is needed to diagnose a failure; cancellation is not a failure.
	failed := ctx.Err() == nil && (err != nil || !r.report.Good())
	if e := r.stage.Close(failed); e != nil {
		r.progressf("%v", e)
	}
	return r.report, err
}

func (r *run) progressf(format string, a ...any) {
	fmt.Fprintf(r.progress, "%7.1f s  %s\n", time.Since(r.began).Seconds(), fmt.Sprintf(format, a...))
}

// play runs everything that needs the cluster. An error means that the campaign could not be run; the product's
// failures are in the report.
func (r *run) play(ctx context.Context) error {
	kinds, err := r.possible()
	if err != nil {
		return err
	}
	if r.plan, err = NewPlan(r.options.Seed, kinds); err != nil {
		return err
	}
	if err := r.shortenRestartDelay(ctx); err != nil {
		return fmt.Errorf("set the restart delay: %w", err)
	}
	defer r.webhook.server.Close()
	if err := r.openWebhook(ctx); err != nil {
		return fmt.Errorf("add the webhook: %w", err)
	}
	r.lines = newLines(r.stage.Dial)
	defer r.lines.close()
	listening, stop := context.WithCancel(ctx)
	defer stop()
	if err := r.listen(listening); err != nil {
		return err
	}
	if r.options.Mode.RunsReplica() {
		r.listener.work.Go(func() { r.differ(listening) })
	}
	defer func() {
		stop()
		r.listener.work.Wait()
		if r.load != nil {
			_ = r.load.Stop() // what was wrong with it was found before
		}
	}()
	begin := time.Now()
	for number := 1; ctx.Err() == nil; number++ {
		if time.Since(begin) >= r.options.Length || r.options.Most > 0 && number > r.options.Most {
			break
		}
		i := r.incident(ctx, number, r.plan.Next())
		if ctx.Err() != nil {
			break
		}
		r.report.add(i)
		r.progressf("%s", i.line())
		if i.Error != "" {
			r.stage.LogDiagnostics(ctx, r.options.times(5*time.Second), r.progressf)
			break
		}
	}
	r.report.Minutes = time.Since(begin).Minutes()
	if ctx.Err() != nil {
		return context.Cause(ctx)
	}
	if err = r.finish(ctx); err == nil && !r.report.failed() {
		err = r.checkNotifications(ctx)
	}
	if err != nil {
		r.report.Error = err.Error()
		r.stage.LogDiagnostics(ctx, r.options.times(5*time.Second), r.progressf)
	}
	return nil
}

// possible are the wanted kinds that this machine's kernel can do.
func (r *run) possible() ([]Kind, error) {
	wanted := r.options.Kinds
	if len(wanted) == 0 {
		wanted = slices.DeleteFunc(Kinds(), func(k Kind) bool { return k == Mode && r.options.Mode != raftstate.Mirror })
	}
	var kinds []Kind
	badLine := r.stage.Node("w").Impair(testbed.Cluster, testbed.Inbound, testbed.Impairment{Delay: time.Microsecond})
	if badLine == nil {
		badLine = r.stage.Node("w").Impair(testbed.Cluster, testbed.Inbound, testbed.Impairment{})
	}
	for _, k := range wanted {
		var why error
		switch k {
		case Deaf, Mute, Loss, Slow:
			why = badLine
		case Memory:
			why = memory.CanPoison()
		}
		if why == nil {
			kinds = append(kinds, k)
			continue
		}
		r.report.LeftOut[k] = why.Error()
		r.progressf("left out: %s: %v", k, why)
	}
	if len(kinds) == 0 {
		return nil, errors.New("this machine can do none of the wanted kinds")
	}
	return kinds, nil
}

// listen begins to ask who speaks for the guest.
func (r *run) listen(ctx context.Context) error {
	ports := make(map[int]string)
	for _, host := range []string{"a", "b"} {
		port, err := r.stage.Node(host).Port(testbed.LAN)
		if err != nil {
			return err
		}
		ports[port] = host
	}
	address, _, err := net.SplitHostPort(demo.GuestAddress)
	if err != nil {
		return err
	}
	r.listener, err = listen(ctx, net.ParseIP(address), ports, r.options.times(50*time.Millisecond))
	return err
}

// quiet is the state at a point in time at which everything is healthy.
type quiet struct {
	guest  *console.Guest
	voices voices
}

// whole waits until the guest is protected, all three machines vote, and the guest answers from its primary's host.
func (r *run) whole(ctx context.Context) (*quiet, error) {
	ctx, cancel := context.WithTimeout(ctx, r.options.waitTimeout())
	defer cancel()
	for {
		before, err := r.stage.AwaitHealthy(ctx)
		if err != nil {
			return nil, err
		}
		if err := r.answers(ctx, before); err != nil {
			return nil, err
		}
		v, err := r.listener.observed()
		if err != nil {
			return nil, err
		}
		after, err := r.stage.AwaitHealthy(ctx)
		if err != nil {
			return nil, err
		}
		// The term has not changed: so every change of the answering host up to it has been observed, and none of a
		// later term.
		if after.Term == before.Term {
			return &quiet{after, v}, nil
		}
	}
}

// answers waits until the guest answers from its primary's host, or has got another one meanwhile: a host whose disk fails
// gives the guest away when it has failed often enough, which may be after all has been repaired.
func (r *run) answers(ctx context.Context, g *console.Guest) error {
	defer r.stage.LogWhileWaiting(func() string { return "until " + r.listener.waitsFor(g.Primary) })()
	waiting, stop := context.WithCancel(ctx)
	var moving sync.WaitGroup
	moving.Go(func() {
		defer stop()
		_, _ = r.stage.AwaitGuest(waiting, "it has moved", func(now *console.Guest) bool { return now.Term != g.Term })
	})
	err := r.listener.await(waiting, g.Primary)
	moved := waiting.Err() != nil && ctx.Err() == nil
	stop()
	moving.Wait()
	if moved {
		return nil
	}
	return err
}

// linked waits until both links between the hosts can be used: one that has failed is left alone for a while.
func (r *run) linked(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, r.options.waitTimeout())
	defer cancel()
	return r.stage.Await(ctx, "both links worked", func(s *ipc.Status) bool {
		return len(s.Links) == len(links) && !slices.ContainsFunc(s.Links, func(l ipc.Link) bool { return l.State == "down" })
	})
}

// incident causes incidents, and evaluates their outcome.
func (r *run) incident(ctx context.Context, number int, incidents []Incident) *Outcome {
	o := &Outcome{Number: number, Incidents: incidents}
	if err := r.live(ctx, o); err != nil {
		o.Error = err.Error()
	}
	return o
}

func (r *run) live(ctx context.Context, o *Outcome) error {
	// On one emulated CPU, clients that never pause leave no CPU time for recovery.
	if r.load == nil && !r.options.Emulated {
		load, err := r.stage.StartLoad()
		if err != nil {
			return err
		}
		r.load = load
	}
	if o.has(Cable) || o.has(Narrow) {
		if err := r.linked(ctx); err != nil {
			return fmt.Errorf("before anything happened: %w", err)
		}
	}
	if o.has(Mode) && r.random.IntN(2) == 0 { // so that faults hit both directions
		if err := r.setMode(ctx, r.otherMode(r.options.Mode)); err != nil {
			return fmt.Errorf("before anything happened: %w", err)
		}
	}
	begin, err := r.whole(ctx)
	if err != nil {
		return fmt.Errorf("before anything happened: %w", err)
	}
	var w *window
	err = r.patiently("until each client has its first reply", func() (err error) {
		w, err = openWindow(ctx, r.lines, o.Number, r.options)
		return err
	})
	if err != nil {
		return err
	}
	defer w.stop()
	countLockstep, err := r.inLockstep(ctx, begin.guest.Spec.Mode)
	if err != nil {
		return fmt.Errorf("before anything happened: %w", err)
	}
	pause(ctx, r.random, time.Second)
	if o.has(Reset) && r.load != nil {
		// redis-benchmark gives up when its connections end.
		err := r.load.Stop()
		if r.load = nil; err != nil {
			return err
		}
	}
	// The target is chosen from the cluster's current state, not from its state before the pause.
	g, err := r.stage.AwaitProtected(ctx)
	if err != nil {
		return err
	}
	o.begin(g)
	countLockstep()
	strokes := r.strokes(o.Incidents, g)
	from := w.recorder.Now()
	stopWatching := r.reconnectAtRestarts(ctx, begin.guest)
	defer stopWatching()
	err = r.patiently(fmt.Sprintf("until it has happened: %v", o.Incidents), func() error { return r.strike(ctx, strokes) })
	o.recordStrokes(strokes)
	if err != nil {
		return err
	}
	// The design serves the guest while all of it lasts.
	if err := r.served(ctx, w); err != nil {
		return fmt.Errorf("while it lasted: %w", err)
	}
	pause(ctx, r.random, r.options.times(2*time.Second))
	repaired := time.Now()
	if err := r.repair(strokes); err != nil {
		return fmt.Errorf("repair: %w", err)
	}
	if o.has(Mode) {
		if err := r.setMode(ctx, r.options.Mode); err != nil {
			return fmt.Errorf("after the repair: %w", err)
		}
	}
	end, err := r.whole(ctx)
	if err != nil {
		return fmt.Errorf("after the repair: %w", err)
	}
	o.end(end.guest, time.Since(repaired))
	stopWatching()
	if o.Restarted = end.guest.Assignment.Restarted != begin.guest.Assignment.Restarted; o.Restarted {
		r.dropConnections()
	}
	if err := r.served(ctx, w); err != nil {
		return fmt.Errorf("after the repair: %w", err)
	}
	o.GapMs = milliseconds(w.recorder.LongestGap(from, w.recorder.Now()).Duration())
	return r.checkWindow(ctx, o, w, begin, end)
}

// patiently runs f, which may take long, and logs what it is waiting for if it does.
func (r *run) patiently(what string, f func() error) error {
	defer r.stage.LogWhileWaiting(func() string { return what })()
	return f()
}

// served waits until every client has got a reply to a request that it sends from now on.
func (r *run) served(ctx context.Context, w *window) error {
	return r.patiently("until each client has got a reply", func() error { return w.served(ctx, w.recorder.Now(), r.options.waitTimeout()) })
}

// strike does everything at once, more or less.
func (r *run) strike(ctx context.Context, strokes []*stroke) error {
	ctx, cancel := context.WithTimeout(ctx, r.options.waitTimeout())
	defer cancel()
	errs := make([]error, len(strokes))
	var wg sync.WaitGroup
	for i, s := range strokes {
		random := rand.New(rand.NewPCG(r.random.Uint64(), 0))
		wg.Go(func() {
			if i > 0 {
				pause(ctx, random, 100*time.Millisecond)
			}
			err := r.do(ctx, s, random)
			switch {
			case err == nil:
			case (s.Kind == Switchover || s.Kind == Mode) && !s.alone:
				s.variant = "refused, or not received" // the other incident may have come first
			default:
				errs[i] = fmt.Errorf("%v: %w", s.Incident, err)
			}
		})
	}
	wg.Wait()
	return errors.Join(errs...)
}

// repair undoes what has to be undone, in any order.
func (r *run) repair(strokes []*stroke) error {
	r.random.Shuffle(len(strokes), func(i, j int) { strokes[i], strokes[j] = strokes[j], strokes[i] })
	var errs []error
	for _, s := range strokes {
		if s.undo != nil {
			if err := s.undo(); err != nil {
				errs = append(errs, fmt.Errorf("%v: %w", s.Incident, err))
			}
			s.undo = nil
		}
	}
	return errors.Join(errs...)
}

// someKeys is how many old keys are read after each incident.
const someKeys = 50

// checkWindow lets the window's clients finish, and reports what was wrong with what they saw.
func (r *run) checkWindow(ctx context.Context, o *Outcome, w *window, begin, end *quiet) error {
	var j *windowResult
	err := r.patiently("until the clients have ended and every key is read again", func() (err error) {
		j, err = w.close(ctx, r.options.waitTimeout())
		return err
	})
	if err != nil {
		return err
	}
	r.archive.add(j.values)
	reading, cancel := context.WithTimeout(ctx, r.options.waitTimeout())
	defer cancel()
	gone, err := r.archive.check(reading, r.stage.Dial, someKeys)
	if err != nil {
		return err
	}
	// A host that has lost the guests' network gives them away, and one whose disk or memory has failed often, too.
	planned := o.has(Switchover) || o.has(DaemonEnd) || o.has(Isolate) || o.has(Disk) || o.has(Memory) || o.has(Stutter) || o.has(DiskHang)
	split := end.voices.changes-begin.voices.changes > mostChanges(int(end.guest.Term-begin.guest.Term), planned)
	if o.has(Reset) || o.Restarted {
		j.resets = 0 // each connection ends with the guest that knew it
	}
	if found := r.report.count(j, gone, split); len(found) > 0 {
		return errors.New(strings.Join(found, "\n"))
	}
	if err := o.checkMirror(r.options.Mode); err != nil {
		return err
	}
	if len(o.Incidents) == 1 && o.has(Cable) && end.guest.Term != begin.guest.Term {
		return fmt.Errorf("the guest was not protected all the time, though one of its links was good: its term rose from %d to %d", begin.guest.Term, end.guest.Term)
	}
	if r.load != nil {
		return r.load.Failed()
	}
	return nil
}

// finish reads every key of the campaign once more, and checks the event logs.
func (r *run) finish(ctx context.Context) error {
	if r.report.failed() {
		return nil // the cluster is in no state to be asked
	}
	ctx, cancel := context.WithTimeout(ctx, r.options.waitTimeout())
	defer cancel()
	gone, err := r.archive.check(ctx, r.stage.Dial, len(r.archive.keys))
	if err != nil {
		return fmt.Errorf("read all keys at the end: %w", err)
	}
	r.report.Violations.Lost += len(gone)
	r.report.KeysReadAgain = len(r.archive.keys)
	if len(gone) > 0 {
		return fmt.Errorf("lost by the end: %s", strings.Join(gone[:min(10, len(gone))], "; "))
	}
	for _, name := range []string{"a", "b", "w"} {
		if _, err := audit.Verify(r.stage.Node(name).Config.EventLog()); err != nil {
			return fmt.Errorf("the event log of %s: %w", name, err)
		}
	}
	return nil
}

// pause waits a random time.
func pause(ctx context.Context, random *rand.Rand, most time.Duration) {
	t := time.NewTimer(time.Duration(random.Int64N(int64(most))))
	defer t.Stop()
	select {
	case <-t.C:
	case <-ctx.Done():
	}
}

func milliseconds(d time.Duration) float64 {
	return float64(d.Round(time.Microsecond)) / float64(time.Millisecond)
}
