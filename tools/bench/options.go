package bench

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"
)

// Options selects what a run measures, and how.
type Options struct {
	Only     []string // keys of Metrics, or IDs such as P4; empty for all
	Quick    bool     // take fewer samples
	Stock    Stock    // the guest of P6 and P14; their rows are skipped if there is no kernel
	Profile  string   // directory for profiles; empty disables profiling
	Version  string   // of this binary, for the report
	Progress io.Writer
}

// Stock is a guest with a distribution's kernel. It must configure the address given on its command line (address=),
// and answer each line on TCP port 7 with a line.
type Stock struct{ Kernel, Initrd, Cmdline string }

// Metrics returns the key and the description of each metric.
func Metrics() (all [][2]string) {
	for _, m := range metrics() {
		all = append(all, [2]string{m.key(), m.about})
	}
	return all
}

// Check returns an error if the options are invalid.
func (o Options) Check() error {
	what, err := o.metrics()
	if err == nil && o.Profile != "" && !hasProfile(what) {
		return fmt.Errorf("only %s can be profiled, and none of them is selected", strings.Join(profiledIDs, ", "))
	}
	return err
}

func (o Options) metrics() ([]metric, error) {
	what, err := selected(o.Only)
	if err != nil || o.Stock.Kernel != "" {
		return what, err
	}
	wanted := len(what)
	what = slices.DeleteFunc(what, func(m metric) bool { return m.stock })
	if len(o.Only) > 0 && len(what) < wanted {
		return nil, errors.New("P6 and P14 need a guest with a stock kernel: specify --kernel and --initrd, or run `make bench`. P6/load does not need one")
	}
	return what, nil
}

// Run measures the selected metrics. After an error, the report holds what was measured until then.
func Run(ctx context.Context, o Options) (*Report, error) {
	what, err := o.metrics()
	if err != nil {
		return nil, err
	}
	b := &bench{report: newReport(o.Version), quick: o.Quick, stock: o.Stock, progress: o.Progress, began: time.Now()}
	if o.Profile != "" {
		if b.profiler, err = NewProfiler(o.Profile, b.report, b.logf); err != nil {
			return nil, err
		}
	}
	err = b.run(ctx, what)
	return b.report, err
}
