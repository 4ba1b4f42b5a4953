package main

import (
	"context"
	"math"
	"strconv"
	"time"

	"github.com/spf13/cobra"

	"github.com/pollux-ha/pollux/cluster/ipc"
	"github.com/pollux-ha/pollux/console"
)

func (p *app) faultCommand() *cobra.Command {
	cmd := commandGroup("fault", "Inject test faults and report hardware errors", "")
	inject := commandGroup("inject", "Inject a fault to test protection", "")
	inject.AddCommand(p.faultMemoryCommand(), p.faultDiskCommand(), p.faultLinkCommand(), p.faultProcessCommand())
	cmd.AddCommand(inject, p.faultReportCommand())
	return cmd
}

func (p *app) faultReportCommand() *cobra.Command {
	var r console.MemoryErrorsRequest
	var n uint64
	var uncorrectable bool
	cmd := &cobra.Command{
		Use:   "report MODULE",
		Short: "Report errors of a memory module on this host",
		Long: `Use this for ECC errors that the kernel does not count, such as those logged by a BMC or a vendor's agent. MODULE is the
name of the memory module in that log. If the error rate is too high, the host's guests are switched over to their
replicas; see docs/evacuation.md.

The command prints nothing. Exit code 9 means that error counting is disabled on this host.`,
		Args: cobra.ExactArgs(1),
		RunE: withRequestTimeout(func(ctx context.Context, cmd *cobra.Command, args []string) error {
			r.Module, r.Operator, r.Corrected = args[0], operator(), n
			if uncorrectable {
				r.Corrected, r.Uncorrected = 0, n
			}
			return p.client().ReportMemoryErrors(ctx, r)
		}),
	}
	cmd.Flags().Uint64Var(&n, "errors", 1, "number of errors since the last report")
	cmd.Flags().BoolVar(&uncorrectable, "uncorrectable", false, "the errors were uncorrectable")
	cmd.Flags().BoolVar(&r.DryRun, "dry-run", false, "validate the report without recording it")
	return cmd
}

func (p *app) faultMemoryCommand() *cobra.Command {
	var o mutationFlags
	q := console.FaultRequest{Fault: "memory"}
	var page string
	var yes bool
	cmd := p.mutation("memory", "Inject an uncorrectable memory error", `Simulates a hardware error in one page of guest memory. Requires Linux 6.6.

A clean page is repaired from the replica. If the page was written since the last checkpoint, the guest fails over. A
guest without a replica is terminated when it accesses the page. A damaged page of the replica is sent again. An error
in the guest's page tables is indistinguishable from a guest bug and may crash it.

Confirmation is required unless the guest was created with --test.`, &o, false,
		func(ctx context.Context, cmd *cobra.Command, name string) (*console.Guest, error) {
			if page != "random" {
				n, err := strconv.ParseUint(page, 10, 31)
				if err != nil {
					return nil, usagef("--page %s: expected a number or random", page)
				}
				i := int(n)
				q.Page = &i
			}
			q.DryRun = o.dryRun
			return p.inject(ctx, cmd, name, q, yes, "may be terminated by a memory error")
		})
	f := cmd.Flags()
	f.StringVar(&page, "page", "random", "number of the 4096-byte page, from 0 and contiguous across the 4 GiB boundary, or random for a page in use")
	f.StringVar(&q.State, "state", "", "require the page to be clean, or dirty (written since the last checkpoint); a mismatch is logged as an event (default: either)")
	f.StringVar(&q.Copy, "host", "primary", "side to affect: primary or replica")
	f.BoolVar(&q.Quiet, "quiet", false, "do not signal the error until the page is accessed")
	f.BoolVar(&yes, "yes", false, "do not prompt for confirmation; the guest may be terminated")
	return cmd
}

// inject requests a fault. It prompts for confirmation unless the guest is a test guest.
func (p *app) inject(ctx context.Context, cmd *cobra.Command, name string, q console.FaultRequest, yes bool, danger string) (*console.Guest, error) {
	q.Operator = operator()
	g, err := p.client().Guest(ctx, name)
	if err != nil {
		return nil, err
	}
	if !g.Spec.Test {
		if q.Confirm, err = confirm(cmd, yes || q.DryRun, "guest", name, name+" is not a test guest and "+danger); err != nil {
			return nil, err
		}
	}
	return p.client().Fault(ctx, name, q)
}

func (p *app) faultDiskCommand() *cobra.Command {
	var o mutationFlags
	var yes bool
	var f ipc.DiskFault
	var duration time.Duration
	var offset, length, side string
	cmd := p.mutation("disk", "Inject a disk failure", `Simulates bad sectors, write errors, a full disk or a hung disk on one of the guest's hosts. A new fault replaces the
previous one. A hang counts as a failure after 30 seconds.

On the primary, unreadable data is read from the replica. On a full disk, writes wait and the guest is switched over if
the other host has free space. Other faults cause a failover. On the replica, unreadable data is sent again, and other
faults leave the guest running solo. A guest without a replica gets the I/O error.

Confirmation is required unless the guest was created with --test.`, &o, false,
		func(ctx context.Context, cmd *cobra.Command, name string) (*console.Guest, error) {
			for _, n := range []struct {
				flag, text string
				into       *int64
			}{{"offset", offset, &f.Offset}, {"bytes", length, &f.Bytes}} {
				if f.Kind != ipc.DiskUnreadable && !cmd.Flags().Changed(n.flag) {
					continue
				}
				v, err := parseBytes(n.text)
				if err != nil || v > math.MaxInt64 {
					return nil, usagef("--%s %s: expected a size such as 64K or 1G", n.flag, n.text)
				}
				*n.into = int64(v)
			}
			f.Seconds = duration.Seconds()
			return p.inject(ctx, cmd, name, console.FaultRequest{Fault: "disk", Disk: &f, Copy: side, DryRun: o.dryRun}, yes, "may lose data written during the fault")
		})
	fl := cmd.Flags()
	fl.IntVar(&f.Disk, "disk", 0, "disk number, from 0")
	fl.StringVar(&f.Kind, "kind", ipc.DiskUnreadable, "fault type: read (a range is unreadable until rewritten), write (writes and flushes fail), full or hang")
	fl.StringVar(&offset, "offset", "0", "start of the unreadable range, in bytes")
	fl.StringVar(&length, "bytes", "64K", "length of the unreadable range (0: to the end of the disk)")
	fl.DurationVar(&duration, "for", time.Minute, "duration of the fault, at most 1h")
	fl.StringVar(&side, "host", "primary", "side to affect: primary or replica")
	fl.BoolVar(&yes, "yes", false, "do not prompt for confirmation; the guest may be terminated")
	return cmd
}

func (p *app) faultLinkCommand() *cobra.Command {
	var o mutationFlags
	var yes bool
	var f ipc.LinkFault
	var duration time.Duration
	var which, side string
	cmd := p.mutation("link", "Inject a replication link failure", `Silently drops all traffic between a guest's primary and replica, like a cut cable. Other guests are not affected. A new
fault replaces the previous one.

If another link works, the guest stays protected. Otherwise it runs solo on either host until the fault is over and new
connections are established. A fault on the primary is over early if the guest fails over.

Confirmation is required unless the guest was created with --test.`, &o, false,
		func(ctx context.Context, cmd *cobra.Command, name string) (*console.Guest, error) {
			f.Link = ipc.AllLinks
			if which != "all" {
				n, err := strconv.ParseUint(which, 10, 16)
				if err != nil {
					return nil, usagef("--link %s: expected a number or all", which)
				}
				f.Link = int(n)
			}
			f.Seconds = duration.Seconds()
			return p.inject(ctx, cmd, name, console.FaultRequest{Fault: "link", Link: &f, Copy: side, DryRun: o.dryRun}, yes, "may run without a replica during the fault")
		})
	fl := cmd.Flags()
	fl.StringVar(&which, "link", "all", "link number, from 0 in the order of replication_addresses, or all")
	fl.StringVar(&f.Kind, "kind", ipc.LinkCut, "fault type; only cut is supported")
	fl.DurationVar(&duration, "for", time.Minute, "duration of the fault, at most 1h")
	fl.StringVar(&side, "host", "primary", "side to affect: primary or replica")
	fl.BoolVar(&yes, "yes", false, "do not prompt for confirmation; the guest may lose its replica")
	return cmd
}

func (p *app) faultProcessCommand() *cobra.Command {
	var o mutationFlags
	var yes bool
	f := ipc.ProcessFault{}
	var duration time.Duration
	var side string
	cmd := p.mutation("process", "Inject a crash or hang of a guest's process", `Kills or stalls the primary or replica process. Other guests are not affected.

If the primary fails, a protected guest fails over, and a stalled primary exits when it wakes up. If the replica fails,
the guest runs solo. Protection is restored automatically. A guest without a replica boots again, or stalls for the
duration of the hang.

Confirmation is required unless the guest was created with --test.`, &o, false,
		func(ctx context.Context, cmd *cobra.Command, name string) (*console.Guest, error) {
			if f.Kind != ipc.ProcessKilled || cmd.Flags().Changed("for") {
				f.Seconds = duration.Seconds()
			}
			return p.inject(ctx, cmd, name, console.FaultRequest{Fault: "process", Process: &f, Copy: side, DryRun: o.dryRun}, yes, "loses its memory if it has no replica")
		})
	fl := cmd.Flags()
	fl.StringVar(&f.Kind, "kind", ipc.ProcessKilled, "fault type: kill or hang")
	fl.DurationVar(&duration, "for", 5*time.Second, "with --kind hang: duration of the hang, at most 1m")
	fl.StringVar(&side, "host", "primary", "side to affect: primary or replica")
	fl.BoolVar(&yes, "yes", false, "do not prompt for confirmation; the guest may lose its memory")
	return cmd
}
