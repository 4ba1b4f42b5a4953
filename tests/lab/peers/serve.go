package main

import (
	"context"
	"fmt"
	"os"
	"regexp"
	"strconv"
	"time"

	"github.com/pollux-ha/pollux/tests/lab/loads"
	"github.com/pollux-ha/pollux/tools/testbed"
)

// serve measures how the guest serves its clients on these hosts: the primary's, and the other one if it has a copy.
// After each case, check reports whether the system is still in the same state. If not, the last figure is not valid
// for it, and no more are measured.
func (t *trial) serve(ctx context.Context, s *system, check func(context.Context) error, hosts ...*testbed.Machine) error {
	for _, c := range t.Of(t.clients) {
		f, err := t.measure(ctx, c, hosts)
		if err != nil {
			t.fail(s, c.Name, err)
			f = served{Case: c.Name}
		}
		if err := check(ctx); err != nil {
			return fmt.Errorf("while it served %s: %w", c.Name, err)
		}
		s.Served = append(s.Served, f)
		t.logf("%s, %s: %s a second, %s ms at p50, %s us of CPU time", s.Name, c.Name, f.rate(), f.median(), f.spent())
	}
	return nil
}

// measure returns the median rate and p50 of a case's runs, and their mean CPU time.
func (t *trial) measure(ctx context.Context, c loads.Case, hosts []*testbed.Machine) (served, error) {
	f, runs := served{Case: c.Name, SpentUs: make([]float64, len(hosts))}, float64(t.runs)
	sampleCPU := func(sign float64) error {
		for i, h := range hosts {
			used, err := h.CPUTime("")
			if err != nil {
				return err
			}
			f.SpentUs[i] += sign * float64(used.Microseconds()) / runs / float64(c.Requests)
		}
		return nil
	}
	if err := sampleCPU(-1); err != nil {
		return f, err
	}
	var rates, p50s []float64
	for run := range t.runs {
		ctx, cancel := context.WithTimeout(ctx, waitTimeout)
		r, err := c.Measure(ctx)
		if cancel(); err != nil {
			return f, err
		}
		t.logf("%s, run %d of %d: %.1f a second", c.Name, run+1, t.runs, r.Rate)
		rates, p50s = append(rates, r.Rate), append(p50s, milliseconds(r.Median))
	}
	f.PerSecond, f.MedianMs = loads.Median(rates), loads.Median(p50s)
	return f, sampleCPU(+1)
}

// awaitServer makes the clients of the trial's lab, and waits until the guest's server is ready for them.
func (t *trial) awaitServer(ctx context.Context) (err error) {
	if t.clients = (redis{t.lab, t.requests}); t.server != redisServer {
		dir, err := os.MkdirTemp("", "peers.") // it ends with the lab host
		if err == nil {
			t.clients, err = t.New(t.server, t.lab, dir)
		}
		if err != nil {
			return err
		}
	}
	if !t.hasDisk() {
		t.clients = loads.WithoutDisk(t.clients)
	}
	if err := loads.Await(ctx, t.clients, 250*time.Millisecond, waitTimeout); err != nil {
		return err
	}
	t.logf("the guest's server answers")
	return t.clients.WarmUp(ctx)
}

var pingTimes = regexp.MustCompile(`min/avg/max = ([0-9.]+)/`)

// roundTrip is the shortest one of the link between two hosts, in milliseconds.
func roundTrip(ctx context.Context, from, to *testbed.Machine) (float64, error) {
	pingOutput, err := from.Exec(ctx, "", "ping", "-q", "-A", "-c", "20", testbed.Replication.Address(to.Number).String())
	if err != nil {
		return 0, fmt.Errorf("measure the round trip between the hosts: %w", err)
	}
	found := pingTimes.FindStringSubmatch(pingOutput)
	if found == nil {
		return 0, fmt.Errorf("ping does not say how long a round trip takes: %s", pingOutput)
	}
	return strconv.ParseFloat(found[1], 64)
}
