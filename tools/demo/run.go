package demo

import (
	"context"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"net"
	"sync"
	"time"

	"github.com/pollux-ha/pollux/audit"
	"github.com/pollux-ha/pollux/tools/lincheck"
	"github.com/pollux-ha/pollux/tools/testbed"
)

// run is the state of a running demo.
type run struct {
	options  Options
	random   *rand.Rand
	began    time.Time
	progress io.Writer

	cluster  *cluster
	monitor  *monitor
	recorder *lincheck.Recorder
	workload *lincheck.Workload
	load     *load
	pingers  *Pingers

	// measureStart is when the guest was first protected and all clients were connected, on the recorder's clock.
	// Earlier requests are excluded from the figures.
	measureStart time.Duration
	// afterFailover, if set, is called by strike between the clients' first reply and the repair.
	afterFailover func(context.Context, *Strike) error
	// afterRepair, if set, is called by strike between the repair and the wait for protection.
	afterRepair func(context.Context, *Strike) error

	workers     sync.WaitGroup
	workloadErr chan error // receives the workload's result
}

// Run runs a demo in this session, and writes progress lines to progress. Once the clients have started, it returns a
// result even with an error.
func Run(ctx context.Context, options Options, progress io.Writer) (result *Result, err error) {
	if err := options.Validate(); err != nil {
		return nil, err
	}
	if options.Seed == 0 {
		options.Seed = rand.Uint64() >> 1 // a number that every JSON parser reads back exactly
	}
	options.Seed &= 1<<53 - 1
	dir, err := testbed.NewDir(options.Dir)
	if err != nil {
		return nil, err
	}
	defer func() {
		// Keep the logs of a failed run. Cancellation is not a failure.
		if options.Keep || ctx.Err() == nil && (err != nil || !result.Good()) {
			if kept, err := dir.Keep(); err == nil {
				fmt.Fprintf(progress, "configurations and logs are kept in %s\n", kept)
			}
			return
		}
		err = errors.Join(err, dir.Remove())
	}()
	l, err := testbed.New(dir.Path)
	if err != nil {
		return nil, err
	}
	defer l.Close()
	r := &run{
		options:  options,
		random:   rand.New(rand.NewPCG(options.Seed, 0)),
		began:    time.Now(),
		progress: progress,
		recorder: lincheck.NewRecorder(),
	}
	return r.execute(ctx, l)
}

func (r *run) logf(format string, a ...any) {
	fmt.Fprintf(r.progress, "%7.1f s  %s\n", time.Since(r.began).Seconds(), fmt.Sprintf(format, a...))
}

func (r *run) execute(ctx context.Context, l *testbed.Lab) (*Result, error) {
	workers, stop := context.WithCancel(ctx)
	defer func() {
		stop()
		r.workers.Wait()
	}()
	var err error
	if r.cluster, err = newCluster(l, r.options, r.logf); err != nil {
		return nil, err
	}
	r.logf("hosts a and b and witness w run in local namespaces, with a LAN, a cluster network and a replication network")
	if err := r.cluster.bootstrap(ctx); err != nil {
		return nil, fmt.Errorf("create the cluster: %w", err)
	}
	r.logf("guest %s: a Redis server at %s, 128 MiB", guestName, guestAddress)
	if err := r.cluster.createGuest(ctx); err != nil {
		return nil, fmt.Errorf("create the guest: %w", err)
	}
	r.monitor = newMonitor(r.cluster)
	r.workers.Go(func() {
		r.monitor.run(workers)
	})
	begin := time.Now()
	if _, err := r.awaitProtected(ctx); err != nil {
		return nil, err
	}
	g := r.monitor.latest()
	r.logf("protected %.1f s after creation: primary on %s, replica on %s", time.Since(begin).Seconds(), g.Primary, g.Replica)

	result := &Result{Fault: r.options.Fault, Load: r.options.Load, Seed: r.options.Seed, Twice: r.options.Twice, Victim: r.options.Victim, During: r.options.During, Linearizable: lincheck.Undecided}
	if err := r.startClients(ctx, workers, l); err != nil {
		return nil, err
	}
	err = r.runScenario(ctx, result)
	if err != nil {
		result.Error = err.Error()
	}
	end := r.recorder.Now()
	result.ClientGapMsMax = milliseconds(r.recorder.LongestWait(r.measureStart, end))
	if r.load != nil {
		if err := r.load.stop(); err != nil {
			result.LoadFailure = err.Error()
		}
	}
	if ctx.Err() != nil {
		return result, context.Cause(ctx)
	}
	r.finish(ctx, result)
	return result, nil
}

// runScenario runs the story or the rounds, once everything is set up.
func (r *run) runScenario(ctx context.Context, result *Result) error {
	if r.options.Fault == "" {
		return r.story(ctx, result)
	}
	return r.rounds(ctx, result)
}

func (r *run) awaitProtected(ctx context.Context) (string, error) {
	ctx, cancel := context.WithTimeout(ctx, protectedTimeout)
	defer cancel()
	g, err := r.monitor.await(ctx, "the guest was protected", protected)
	if err != nil {
		return "", err
	}
	return g.Primary, nil
}

// clients is the number of checking clients.
const clients = 6

// startClients connects the checking clients, and starts the load if the options ask for it.
func (r *run) startClients(ctx, workers context.Context, l *testbed.Lab) error {
	r.workload = &lincheck.Workload{
		Dial:        func(ctx context.Context) (net.Conn, error) { return dialGuest(ctx, l) },
		Recorder:    r.recorder,
		Think:       time.Millisecond,
		Connections: clients,
		Prefix:      "check",
		Seed:        r.options.Seed,
	}
	r.workloadErr = make(chan error, 1)
	r.workers.Go(func() {
		r.workloadErr <- r.workload.Run(workers, 0)
	})
	first, cancel := context.WithTimeout(ctx, 30*time.Second)
	defer cancel()
	if err := r.recorder.AwaitReplies(first, 0, clients); err != nil {
		select {
		case err := <-r.workloadErr:
			return fmt.Errorf("the test clients: %w", err)
		default:
			return fmt.Errorf("the guest is not responding to clients: %w", err)
		}
	}
	var err error
	if r.pingers, err = NewPingers(workers, r.workload.Dial); err != nil {
		return err
	}
	if r.options.Load {
		if r.load, err = startLoad(l); err != nil {
			return err
		}
	}
	r.measureStart = r.recorder.Now()
	return nil
}

// dialGuest makes one connection attempt with a timeout. The workload decides whether to retry.
func dialGuest(ctx context.Context, l *testbed.Lab) (net.Conn, error) {
	ctx, cancel := context.WithTimeout(ctx, 10*time.Second)
	defer cancel()
	return l.Dial(ctx, guestAddress)
}

func (r *run) loadFailure() error {
	if r.load == nil {
		return nil
	}
	return r.load.failed()
}

// checkTimeout bounds the search for a linearization.
const checkTimeout = 2 * time.Minute

// finish stops the clients, reads all keys again, and checks the history and the event logs.
func (r *run) finish(ctx context.Context, result *Result) {
	r.workload.Stop()
	select {
	case err := <-r.workloadErr:
		if err != nil {
			result.Findings = append(result.Findings, err.Error())
		}
	case <-time.After(30 * time.Second):
		result.Stuck = true
	case <-ctx.Done():
	}
	verify, cancel := context.WithTimeout(ctx, time.Minute)
	defer cancel()
	if err := r.workload.Verify(verify); err != nil {
		result.Findings = append(result.Findings, "the final verification failed: "+err.Error())
	} else {
		result.Verified = true
	}
	result.addReport(r.workload, lincheck.Check(r.recorder.Operations(), checkTimeout))
	result.EventLogsWhole = true
	for _, n := range r.cluster.nodes() {
		if _, err := audit.Verify(n.config.EventLog()); err != nil {
			result.EventLogsWhole = false
			result.Findings = append(result.Findings, fmt.Sprintf("member %s: %v", n.Name, err))
		}
	}
	result.Epochs, result.WireBytes, result.DirtyBytes = r.monitor.totals()
	result.summarize()
}

// pause sleeps for a random time between shortest and longest.
func (r *run) pause(ctx context.Context, shortest, longest time.Duration) {
	d := shortest + time.Duration(r.random.Int64N(int64(longest-shortest)))
	t := time.NewTimer(d)
	defer t.Stop()
	select {
	case <-t.C:
	case <-ctx.Done():
	}
}
