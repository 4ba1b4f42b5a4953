// Package loads runs stock clients against stock servers in a guest, and reports their performance.
package loads

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"regexp"
	"slices"
	"time"

	"github.com/pollux-ha/pollux/tools/bench"
	"github.com/pollux-ha/pollux/tools/testbed"
)

// Address is the guest's.
const Address = "10.77.0.10"

// The servers.
const (
	Postgres = "postgres"
	Orthanc  = "orthanc"
	Bulk     = "bulk" // iperf3 and fio
)

// Server is what a guest serves, with its clients.
type Server interface {
	// Ask returns nil once the server answers.
	Ask(ctx context.Context) error
	// WarmUp has it read its binaries and data.
	WarmUp(ctx context.Context) error
	Cases() []Case
}

// Case is one of the things that are measured.
type Case struct {
	Name, Unit string
	Target     float64 // for a protected guest, of what it does alone
	Requests   int     // of one measurement
	Measure    func(ctx context.Context) (Result, error)
}

// Load is the case as a profiler takes it, under the name of a row.
func (c Case) Load(id string) bench.Load {
	return bench.Load{ID: id, Case: c.Name, Run: func(ctx context.Context) (int, error) {
		_, err := c.Measure(ctx)
		return c.Requests, err
	}}
}

// Result is of one measurement.
type Result struct {
	Rate   float64       // in the case's unit
	Median time.Duration // that a request has taken; 0: there are too many clients for that to reflect the server
}

// Options set how much load the clients generate.
type Options struct {
	Only         *regexp.Regexp // nil: all cases
	Transactions int
	Clients      int // of further cases; 0: none
	Scale        int // 0: the database that the guest has
	Images, Side int
	NoDelay      bool
	MiB          int // of a bulk run
}

// Flags has a command line set them.
func (o *Options) Flags(f *flag.FlagSet) {
	f.Func("only", "measure only cases whose names match this regular expression", func(text string) (err error) {
		o.Only, err = regexp.Compile(text)
		return err
	})
	f.IntVar(&o.Transactions, "transactions", 2000, Postgres+": that many reading ones, and a quarter of it writing ones")
	f.IntVar(&o.Clients, "clients", 0, Postgres+": also measure with that many clients, beside 1, 4 and 16")
	f.IntVar(&o.Scale, "scale", 0, Postgres+": make the database anew, with that many times 100,000 rows (0: keep it)")
	f.IntVar(&o.Images, "images", 500, Orthanc+": images of a study")
	f.IntVar(&o.Side, "side", 128, Orthanc+": pixels of an image's edge")
	f.IntVar(&o.MiB, "mib", 64, Bulk+": MiB of an unprotected run of iperf3; the other runs scale with it")
	f.BoolVar(&o.NoDelay, "nodelay", false, Orthanc+": client and server send small segments at once (TCP_NODELAY), as Debian's don't")
}

// Check reports what is wrong with the options.
func (o Options) Check() error {
	if o.Images < 1 || o.Side < 1 || o.Transactions < 1 {
		return errors.New("--images, --side, --transactions: at least 1")
	}
	if o.Scale < 0 {
		return errors.New("--scale: at least 0")
	}
	return nil
}

// Of returns the cases of a server that are wanted.
func (o Options) Of(s Server) []Case {
	return slices.DeleteFunc(s.Cases(), func(c Case) bool { return o.Only != nil && !o.Only.MatchString(c.Name) })
}

// New makes the clients of a server, in a lab and with a directory for their files.
func (o Options) New(server string, lab *testbed.Lab, dir string) (Server, error) {
	switch c := (clients{lab, dir}); server {
	case Postgres:
		counts := []int{1, 4, 16}
		if o.Clients > 0 && !slices.Contains(counts, o.Clients) {
			counts = append(counts, o.Clients)
		}
		return &postgres{clients: c, counts: counts, transactions: o.Transactions, scale: o.Scale}, nil
	case Orthanc:
		return &dicomServer{clients: c, Options: o}, nil
	case Bulk:
		if o.MiB < 8 {
			return nil, errors.New("--mib: at least 8")
		}
		return bulk{clients: c, mib: o.MiB}, nil
	}
	return nil, fmt.Errorf("there are no clients for the server %q", server)
}

// Await waits until a server answers, and asks it so often.
func Await(ctx context.Context, s Server, every, timeout time.Duration) error {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	for {
		err := s.Ask(ctx)
		if err == nil {
			return nil
		}
		select {
		case <-time.After(every):
		case <-ctx.Done():
			return fmt.Errorf("the guest's server does not answer: %w", err)
		}
	}
}

// Median needs at least one value.
func Median(values []float64) float64 {
	v := slices.Sorted(slices.Values(values))
	return (v[(len(v)-1)/2] + v[len(v)/2]) / 2
}
