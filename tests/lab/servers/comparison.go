package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"strings"
	"time"

	"github.com/pollux-ha/pollux/cluster/link"
	"github.com/pollux-ha/pollux/trial/bench"
	"github.com/pollux-ha/pollux/trial/demo"
)

// Both hosts, the witness and the clients share one slow core: nobody is lost because he is silent for a moment.
const (
	silence  = 3 * time.Second
	patience = 20 * time.Minute
)

// rowID is what the benchmark's reports call these figures.
const rowID = "P2d"

// server is what the guest serves, and its clients.
type server interface {
	// ask returns nil once the server answers.
	ask(ctx context.Context) error
	// warmUp has it read its programs and data from the disk.
	warmUp(ctx context.Context) error
	cases() []measured
}

// measured is one of the things that are measured.
type measured struct {
	name, unit string
	target     float64 // of the ratio
	requests   int     // of one measurement
	// measure returns samples, in the unit.
	measure func(ctx context.Context) ([]float64, error)
}

// load is the same, to be profiled.
func (m measured) load() bench.Load {
	return bench.Load{ID: rowID, Case: m.name, Run: func(ctx context.Context) (int, error) {
		_, err := m.measure(ctx)
		return m.requests, err
	}}
}

// comparison is of one guest, alone and protected.
type comparison struct {
	options
	server server
	stage  *demo.Stage
	dir    string // the clients'
	began  time.Time

	results  *bench.Report
	profiler *bench.Profiler // nil: nothing is profiled

	solo, protected map[string][]float64 // by the case's name
	epochs          map[string]map[string]bench.Phase
}

func newComparison(o options) *comparison {
	return &comparison{options: o, began: time.Now(), results: bench.NewReport(""), solo: map[string][]float64{}, protected: map[string][]float64{}, epochs: map[string]map[string]bench.Phase{}}
}

func (c *comparison) tell(format string, a ...any) {
	fmt.Fprintf(os.Stderr, "%7.1f s  %s\n", time.Since(c.began).Seconds(), fmt.Sprintf(format, a...))
}

func (c *comparison) run(ctx context.Context) (err error) {
	if c.dir, err = os.MkdirTemp("", "servers."); err != nil {
		return err
	}
	defer os.RemoveAll(c.dir)
	if c.profile != "" {
		if c.profiler, err = bench.NewProfiler(c.profile, c.results, c.tell); err != nil {
			return err
		}
	}
	if c.stage, err = demo.NewStageWith(ctx, demo.Options{NoGuest: true, Silence: silence, Patience: patience}, c.tell); err != nil {
		return fmt.Errorf("set the cluster up: %w", err)
	}
	defer func() {
		if err != nil && ctx.Err() == nil {
			c.stage.TellAll(ctx, time.Minute, c.tell)
		}
		err = errors.Join(err, c.stage.Close(false))
	}()
	clients := clients{lab: c.stage.Lab, dir: c.dir}
	if c.options.server == serverDICOM {
		c.server = &dicomServer{clients: clients, options: c.options}
	} else {
		c.server = &postgres{clients: clients, transactions: c.transactions}
	}
	if err := c.boot(ctx); err != nil {
		return fmt.Errorf("start the guest: %w", err)
	}
	if err := c.measure(ctx); err != nil {
		return err
	}
	return c.report()
}

// measure measures the guest alone and protected, in turn: what it has stored makes it slower, and its caches faster.
func (c *comparison) measure(ctx context.Context) error {
	if err := c.stage.Undisturbed(func() error { return c.server.warmUp(ctx) }); err != nil {
		return fmt.Errorf("warm up: %w", err)
	}
	other := "b" // is off since the guest's start
	for round := range c.rounds {
		if round > 0 {
			var err error
			if other, err = c.stage.Separate(ctx); err != nil {
				return err
			}
		}
		if err := c.half(ctx, c.solo, false); err != nil {
			return fmt.Errorf("alone: %w", err)
		}
		if err := c.stage.Reunite(ctx, other); err != nil {
			return err
		}
		// Pollux learns which pages are written all the time.
		if err := c.stage.Undisturbed(func() error { return c.server.warmUp(ctx) }); err != nil {
			return fmt.Errorf("warm up, protected: %w", err)
		}
		if err := c.half(ctx, c.protected, true); err != nil {
			return fmt.Errorf("protected: %w", err)
		}
	}
	return nil
}

// half measures all cases once.
func (c *comparison) half(ctx context.Context, into map[string][]float64, protected bool) error {
	for _, m := range c.server.cases() {
		if !strings.Contains(m.name, c.only) {
			continue
		}
		var before *link.Status
		if protected {
			if _, err := c.stage.Fresh(ctx); err != nil {
				return err
			}
			before = c.stage.Primary()
		}
		err := c.stage.Undisturbed(func() error {
			samples, err := m.measure(ctx)
			into[m.name] = append(into[m.name], samples...)
			return err
		})
		if err != nil {
			return fmt.Errorf("%s: %w", m.name, err)
		}
		c.tell("%s: %.1f %s", m.name, into[m.name][len(into[m.name])-1], m.unit)
		if protected {
			if _, err := c.stage.Fresh(ctx); err != nil {
				return err
			}
			c.epochs[m.name] = bench.EpochsBetween(before, c.stage.Primary())
		}
		if c.profiler != nil && len(into[m.name]) == c.rounds {
			if err := c.profiler.Take(ctx, c.stage, m.load(), protected); err != nil {
				return err
			}
		}
	}
	return nil
}

func (c *comparison) report() error {
	r := c.results
	for _, m := range c.server.cases() {
		if len(c.protected[m.name]) == 0 {
			continue
		}
		row := bench.Compare(rowID, m.name, m.unit, c.protected[m.name], c.solo[m.name], m.target)
		row.Phases = c.epochs[m.name]
		r.Rows = append(r.Rows, row)
	}
	if c.output == "json" {
		return r.WriteJSON(os.Stdout)
	}
	r.WriteTable(os.Stdout)
	return nil
}
