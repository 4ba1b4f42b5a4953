package main

import (
	"context"
	"errors"
	"fmt"

	"github.com/spf13/cobra"

	"github.com/pollux-ha/pollux/tools/bench"
)

func (p *app) benchCommand() *cobra.Command {
	var output, saved, plots string
	var strict bool
	o := bench.Options{Version: binaryVersion()}
	cmd := &cobra.Command{
		Use:   "bench",
		Short: "Measure the performance overhead of protection",
		Long: `The benchmark measures checkpoint pauses, throughput, latency, failover and switchover times, and replication traffic,
using temporary guests and hosts. Each figure has a baseline from the same run, so compare the ratios. The result goes
to standard output and progress to standard error.

It requires /dev/kvm; without KVM, run "make bench" in the source tree to use an emulated host. P2b, P8, P11 and P12
require redis-benchmark, and P11 also the sch_netem kernel module.

`,
		// The flags are validated with the arguments, so that an invalid flag is a usage error.
		Args: func(cmd *cobra.Command, args []string) error {
			if output != "table" && output != "json" {
				return fmt.Errorf("-o %s: expected table or json", output)
			}
			if err := o.Check(); err != nil {
				return err
			}
			return cobra.NoArgs(cmd, args)
		},
		RunE: func(cmd *cobra.Command, _ []string) error {
			o.Progress = cmd.ErrOrStderr()
			r, err := measuredOrSaved(cmd.Context(), o, saved)
			if r == nil || len(r.Rows) == 0 {
				return err
			}
			if plots != "" {
				err = errors.Join(err, r.WritePlots(plots))
			}
			if strict {
				err = errors.Join(err, r.Missed())
			}
			if output == "table" {
				r.WriteTable(cmd.OutOrStdout())
				return err
			}
			if failed := r.WriteJSON(cmd.OutOrStdout()); failed != nil {
				return failed
			}
			return err
		},
	}
	for _, m := range bench.Metrics() {
		cmd.Long += fmt.Sprintf("  %-11s %s\n", m[0], m[1])
	}
	cmd.Long += `
Targets, as a ratio to the baseline or as an absolute limit:

  P1   1.3 times copying as many pages and pausing the guest
  P2   0.98 (a), 0.85 (b) and 0.9 (c) of the unprotected guest
  P3   0.5 ms; 2 ms at the 99th percentile
  P4   30 ms for kill, 20 ms for memory, otherwise 150 ms
  P4h  2 ms
  P4s  10 ms; 50 ms with 400 connections
  P5   0.04
  P6   0.5 of a plain memory transfer, 0.8 of solo throughput, and a gap of 10 ms
  P7   1 % of a core and 10 kB/s
  P8   96 MiB on the primary, 80 MiB on the replica
  P9   1.2 times the smallest guest; 0.5 for P9/pages
  P10  0.8 of the unprotected guest
  P11  0.85 of the throughput that remains if each reply takes one more round trip
  P12  0.9 of the undisturbed protected guest
  P13  0.1 ms more than unprotected; 1.05 times checkpoint mode with a connection per request
  P14  50 ms`
	f := cmd.Flags()
	f.StringSliceVar(&o.Only, "only", nil, "run only these measurements, e.g. P1,P4")
	f.StringVarP(&output, "output", "o", "table", "output format: table or json")
	f.StringVar(&o.Stock.Kernel, "kernel", "", "kernel for the stock guests of P6 and P14, which are skipped without it")
	f.StringVar(&o.Stock.Initrd, "initrd", "", "initrd for --kernel; the guest must use the IP address from its kernel command line (address=) and reply to each line on TCP port 7 with a line")
	f.StringVar(&o.Stock.Cmdline, "cmdline", "console=ttyS0 quiet panic=-1", "command line for --kernel")
	f.BoolVar(&strict, "strict", false, "fail if a target is missed")
	f.StringVar(&plots, "plots", "", "write SVG charts of the result to this directory")
	f.StringVar(&saved, "report", "", "show a result saved with -o json instead of measuring")
	f.StringVar(&o.Profile, "profile", "", "write profiles of P2, P3, P4s, P6/load, P7, P10 and P11 to this directory (requires root)")
	f.BoolVar(&o.Quick, "quick", false, "take fewer samples")
	for _, measuring := range []string{"only", "profile", "quick"} {
		cmd.MarkFlagsMutuallyExclusive("report", measuring)
	}
	return cmd
}

// measuredOrSaved reads the report in the file saved, or runs the benchmark if saved is empty.
func measuredOrSaved(ctx context.Context, o bench.Options, saved string) (*bench.Report, error) {
	if saved == "" {
		return bench.Run(ctx, o)
	}
	return bench.ReadReport(saved)
}
