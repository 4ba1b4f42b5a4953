package main

import (
	"context"
	"fmt"
	"io"
	"time"

	"github.com/spf13/cobra"

	"github.com/pollux-ha/pollux/console"
)

func (p *app) fenceCommand() *cobra.Command {
	return commandGroup("fence", "Inspect and test fencing (STONITH)", "",
		p.fenceStatusCommand(), p.fenceTestCommand())
}

func (p *app) fenceStatusCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "status",
		Short: "Show fence devices, recent fencing and quarantined hosts",
		Long: `Shows which hosts this host can fence, the results of its last fencing operations, whether the kernel watchdog is armed,
and which hosts are quarantined. It does not contact the devices; use "pollux fence test" for that.`,
		Args: cobra.NoArgs,
		RunE: withRequestTimeout(func(ctx context.Context, cmd *cobra.Command, _ []string) error {
			f, err := p.client().Fencing(ctx)
			return p.respond(cmd, f, err, func(w io.Writer) { fenceText(w, f) })
		}),
	}
	return p.withOutput(cmd)
}

func fenceText(w io.Writer, f *console.Fencing) {
	fmt.Fprintln(w, "when:", f.When)
	switch dog := f.Watchdog; {
	case dog.Device == "":
		fmt.Fprintln(w, "watchdog: none")
	case dog.Error != "":
		fmt.Fprintf(w, "watchdog: %s is unusable: %s\n", dog.Device, dog.Error)
	default:
		fmt.Fprintf(w, "watchdog: %s %s, %s\n", dog.Device, map[bool]string{true: "armed", false: "not armed"}[dog.Armed], dash(dog.Identity))
	}
	rows := [][]string{{"NAME", "AGENT", "ACTION", "LAST", "SINCE", "DETAIL"}}
	for _, d := range f.Devices {
		row := []string{d.Host, d.Agent, d.Action, "", "", ""}
		for _, r := range f.Reports {
			if r.Host == d.Host {
				row = append(row[:3], r.Stage, r.Time.Format(time.DateTime), r.Detail)
			}
		}
		rows = append(rows, row)
	}
	if len(rows) > 1 {
		fmt.Fprintln(w)
		table(w, rows)
	}
	rows = [][]string{{"QUARANTINED", "KIND", "BY", "REASON"}}
	for _, o := range f.KeptOut {
		rows = append(rows, []string{o.Host, string(o.Kind), o.By, o.Reason})
	}
	if len(rows) > 1 {
		fmt.Fprintln(w)
		table(w, rows)
	}
}

// fenceTestTimeout is long because fence devices are slow, and their action is then verified.
const fenceTestTimeout = 10 * time.Minute

func (p *app) fenceTestCommand() *cobra.Command {
	var r console.FenceTestRequest
	var yes bool
	cmd := &cobra.Command{
		Use:   "test [HOST]",
		Short: "Test fence devices, or power off a host",
		Long: `Queries the power state from the fence device of HOST, or from all devices configured on this host. This changes
nothing. The exit code is 1 if a device does not respond.

With --off, it powers off HOST and waits for the device to confirm. This is refused while the host has a primary or a
replica that could take over. Use --even-primary for an unreachable host whose guests you will start elsewhere with
--accept-loss and --host-off of "pollux guest start".`,
		Args: cobra.MaximumNArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			ctx, cancel := context.WithTimeout(cmd.Context(), fenceTestTimeout)
			defer cancel()
			r.Operator = operator()
			switch {
			case r.Off && len(args) == 0:
				return usagef("--off requires a host name")
			case r.EvenPrimary && !r.Off:
				return usagef("--even-primary requires --off")
			case r.Off:
				var err error
				if r.Confirm, err = confirm(cmd, yes || r.DryRun, "host", args[0], "This powers off host "+args[0]); err != nil {
					return err
				}
			}
			hosts, err := p.fenceable(ctx, args)
			if err != nil {
				return err
			}
			devices := []console.FenceDevice{}
			var failed error
			for _, r.Host = range hosts {
				d, err := p.client().TestFence(ctx, r)
				if err != nil {
					return err
				}
				if d.Error != "" {
					failed = &exitError{code: exitFailed}
				}
				devices = append(devices, *d)
			}
			err = p.write(cmd.OutOrStdout(), devices, func(w io.Writer) {
				rows := [][]string{{"NAME", "POWER", "AGENT", "DETAIL"}}
				for _, d := range devices {
					rows = append(rows, []string{d.Host, d.Power, d.Agent, d.Error})
				}
				table(w, rows)
			})
			if err != nil {
				return err
			}
			return failed
		},
	}
	cmd.Flags().BoolVar(&r.Off, "off", false, "power off the host and verify that it is off")
	cmd.Flags().BoolVar(&r.EvenPrimary, "even-primary", false, "with --off: proceed even if guests depend on the host")
	cmd.Flags().BoolVar(&yes, "yes", false, "do not prompt for confirmation")
	cmd.Flags().BoolVar(&r.DryRun, "dry-run", false, "with --off: only query the device")
	return p.withOutput(cmd)
}

// fenceable returns the host in args, or else all hosts for which the connected host has a fence device.
func (p *app) fenceable(ctx context.Context, args []string) ([]string, error) {
	if len(args) > 0 {
		return args, nil
	}
	f, err := p.client().Fencing(ctx)
	if err != nil {
		return nil, err
	}
	if len(f.Devices) == 0 {
		return nil, console.Errorf(console.CodeRefused, "no fence device is configured on this host (fencing.hosts)")
	}
	var hosts []string
	for _, d := range f.Devices {
		hosts = append(hosts, d.Host)
	}
	return hosts, nil
}

func (p *app) memberResetCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "reset NAME",
		Short: "Release a host from quarantine",
		Long: `A host is quarantined after repeated guest failures, or when the host that was fencing it failed during the operation.
Find and fix the cause before you release it.`,
		Args: cobra.ExactArgs(1),
		RunE: withRequestTimeout(func(ctx context.Context, cmd *cobra.Command, args []string) error {
			out, err := p.client().ResetMember(ctx, args[0], console.ResetMemberRequest{Operator: operator(), DryRun: isDryRun(cmd)})
			return p.respond(cmd, out, err, func(w io.Writer) {
				for _, o := range out {
					fmt.Fprintf(w, "%s%s released from quarantine (%s)\n", map[bool]string{true: "dry run: "}[isDryRun(cmd)], o.Host, o.Kind)
				}
			})
		}),
	}
	return p.withOutput(withDryRun(cmd))
}
