package main

import (
	"context"
	"fmt"
	"io"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/pollux-ha/pollux/console"
	"github.com/pollux-ha/pollux/internal/textfmt"
	"github.com/pollux-ha/pollux/server/api"
)

func (p *app) guestCommand() *cobra.Command {
	cmd := commandGroup("guest", "Create and manage guests (virtual machines)", "")
	addGroup(cmd, "Inspect", p.guestListCommand(), p.guestShowCommand(), p.guestStatusCommand())
	addGroup(cmd, "Create and delete", p.guestCreateCommand(), p.guestImportCommand(), p.guestCloneCommand(), p.guestRenameCommand(), p.guestDeleteCommand())
	addGroup(cmd, "Power", p.guestStartCommand(), p.guestStopCommand(), p.guestRebootCommand(), p.guestResetCommand(),
		p.guestSuspendCommand(), p.guestResumeCommand(), p.guestDiscardMemoryCommand())
	addGroup(cmd, "Protection and placement", p.guestSwitchoverCommand(), p.guestProtectCommand(), p.guestDrillCommand(),
		p.guestHostsCommand(), p.guestPlacementCommand(), p.guestRenewCommand())
	addGroup(cmd, "Backups and snapshots", p.guestBackupCommand(), p.guestExportCommand(), p.guestRestoreCommand(),
		p.guestRestorePointsCommand(), p.guestFilesCommand(), p.guestSnapshotCommand(), p.guestCancelCommand())
	addGroup(cmd, "Access and diagnostics", p.guestConsoleCommand(), p.guestScreenCommand(), p.guestScreenshotCommand(),
		p.guestKeysCommand(), p.guestAgentCommand(), p.guestDumpCommand())
	addGroup(cmd, "Hardware", p.guestSetCommand(), p.guestMoveDiskCommand(), p.guestCPUCommand(), p.guestCDROMCommand(), p.guestBalloonCommand())
	settings := []*cobra.Command{p.guestObjectiveCommand(), p.guestTagCommand(), p.guestUntagCommand(), p.guestNoteCommand()}
	for _, s := range api.Settings {
		settings = append(settings, p.guestSettingCommand(s))
	}
	addGroup(cmd, "Settings", settings...)
	return cmd
}

// mutationFlags holds the flags that all mutating commands share.
type mutationFlags struct {
	dryRun bool
	wait   time.Duration
	noWait bool
}

func (o *mutationFlags) flags(cmd *cobra.Command, waits bool) {
	dryRunFlag(cmd.Flags(), &o.dryRun)
	if waits {
		cmd.Flags().DurationVar(&o.wait, "wait", 0, "timeout for waiting for the result (0: the daemon's default)")
		cmd.Flags().BoolVar(&o.noWait, "no-wait", false, "return without waiting for the result (asynchronous)")
	}
}

func (o *mutationFlags) waitOption() console.Wait {
	if o.noWait {
		return console.Wait{WaitSeconds: -1}
	}
	return console.Wait{WaitSeconds: o.wait.Seconds()}
}

// mutation returns a command of the form `pollux guest VERB NAME`.
func (p *app) mutation(use, short, long string, o *mutationFlags, waits bool, do func(ctx context.Context, cmd *cobra.Command, name string) (*console.Guest, error)) *cobra.Command {
	cmd := &cobra.Command{
		Use:               use + " NAME",
		Short:             short,
		Long:              long,
		Args:              cobra.ExactArgs(1),
		ValidArgsFunction: p.completeGuests,
		RunE: func(cmd *cobra.Command, args []string) error {
			g, err := do(cmd.Context(), cmd, args[0])
			if err != nil {
				return err
			}
			warn(cmd, g.Warnings)
			return p.write(cmd.OutOrStdout(), g, func(w io.Writer) {
				switch {
				case o.dryRun && cmd.Name() == "create":
					fmt.Fprintf(w, "dry run: guest %s: create, on %s\n", g.Name, strings.Join(g.Spec.Hosts, ", "))
				case o.dryRun: // nothing has changed, so the guest's state does not show the operation
					fmt.Fprintf(w, "dry run: guest %s: %s; currently %s\n", g.Name, cmd.Name(), strings.TrimPrefix(describeGuest(g), "guest "+g.Name+": "))
				case cmd.Name() == "delete":
					fmt.Fprintf(w, "guest %s deleted; its disks are kept in deleted/ in each host's state_dir\n", g.Name)
				default:
					fmt.Fprintln(w, describeGuest(g))
				}
			})
		},
	}
	o.flags(cmd, waits)
	p.allowSeveral(cmd, o)
	return p.withOutput(cmd)
}

// warn prints the warnings of a successful operation to standard error.
func warn(cmd *cobra.Command, warnings []string) {
	for _, w := range warnings {
		fmt.Fprintln(cmd.ErrOrStderr(), "pollux: warning:", textfmt.Text(w))
	}
}

func (p *app) writeGuest(w io.Writer, g *console.Guest, dryRun bool) error {
	return p.write(w, g, func(w io.Writer) {
		markDryRun(w, dryRun)
		fmt.Fprintln(w, describeGuest(g))
	})
}

// describeGuest describes a guest's state in one line.
func describeGuest(g *console.Guest) string {
	s := fmt.Sprintf("guest %s: %s", g.Name, g.State)
	if g.Primary != "" {
		s += ", primary " + g.Primary
	}
	if g.Replica != "" {
		s += ", replica " + g.Replica
	}
	s += fmt.Sprintf(", term %d", g.Term)
	if g.Detail != "" {
		s += " (" + g.Detail + ")"
	}
	return s
}

func (p *app) guestStartCommand() *cobra.Command {
	var o mutationFlags
	var r console.StartRequest
	var yes bool
	cmd := p.mutation("start", "Start a guest (power on, boot and run)", `Powers on and boots a stopped guest, or resumes a suspended one. If the guest cannot start, the command reports why and
exits with code 6 after a few seconds, or after --wait. The request stays in effect, and the guest starts once the cause
is fixed.

Starting from a disk copy that may be out of date requires --accept-loss, with a description of the data loss you
accept. Use --host-off to attest that a host that might still run the guest is powered off. Both are recorded in the
event log.`, &o, true,
		func(ctx context.Context, cmd *cobra.Command, name string) (*console.Guest, error) {
			r.Wait, r.DryRun, r.Operator = o.waitOption(), o.dryRun, operator()
			if r.Host != "" && r.AcceptLoss == "" {
				return nil, usagef("--host selects the disk copy to start from and requires --accept-loss; omit it to use the current disk copy")
			}
			if r.AcceptInconsistent && r.AcceptLoss == "" {
				return nil, usagef("--accept-inconsistent requires --accept-loss")
			}
			if r.AcceptLoss != "" || len(r.HostsOff) > 0 {
				var err error
				danger := "This starts the guest from a disk copy that may lack acknowledged writes"
				if r.AcceptLoss == "" {
					danger = "If one of these hosts still runs the guest, two instances will be running"
				}
				if r.Confirm, err = confirm(cmd, yes || o.dryRun, "guest", name, danger); err != nil {
					return nil, err
				}
			}
			return p.client().Start(ctx, name, r)
		})
	cmd.Flags().StringVar(&r.AcceptLoss, "accept-loss", "", "start from a disk copy that may be out of date; the value describes the accepted data loss")
	cmd.Flags().BoolVar(&r.AcceptInconsistent, "accept-inconsistent", false, "with --accept-loss: allow an inconsistent disk copy")
	cmd.Flags().StringVar(&r.Host, "host", "", "with --accept-loss: host whose disk copy to use")
	cmd.Flags().StringSliceVar(&r.HostsOff, "host-off", nil, "attest that this host is powered off")
	cmd.Flags().BoolVar(&yes, "yes", false, "do not prompt for confirmation")
	return cmd
}

func (p *app) guestStopCommand() *cobra.Command {
	var o mutationFlags
	var r console.StopRequest
	var timeout time.Duration
	var yes bool
	cmd := p.mutation("stop", "Shut down or power off a guest", `Presses the guest's power button and waits for it to halt. After --timeout the guest is forced off; the exit code is
still 0, and "pollux guest status" reports the forced stop until the next start. A guest kept after a crash stops
immediately.

Without --timeout, the guest's stop-timeout setting or the host's configuration applies. If neither is set, a guest that
is still busy after 3 minutes, for example installing updates, is not forced off. The command then exits with code 6
while the shutdown continues.`, &o, true,
		func(ctx context.Context, cmd *cobra.Command, name string) (*console.Guest, error) {
			r.Wait, r.DryRun, r.Operator, r.TimeoutSeconds = o.waitOption(), o.dryRun, operator(), timeout.Seconds()
			if r.Force {
				if _, err := confirm(cmd, yes || o.dryRun, "guest", name, "This powers off the guest without a shutdown"); err != nil {
					return nil, err
				}
			}
			return p.client().Stop(ctx, name, r)
		})
	cmd.Flags().BoolVar(&r.Force, "force", false, "kill the guest immediately (hard power-off)")
	cmd.Flags().DurationVar(&timeout, "timeout", 0, "time allowed for this shutdown before the guest is forced off (0: the daemon's default)")
	cmd.Flags().BoolVar(&yes, "yes", false, "do not prompt for confirmation")
	return cmd
}

func (p *app) guestRenameCommand() *cobra.Command {
	var o mutationFlags
	cmd := &cobra.Command{
		Use:   "rename NAME NEW-NAME",
		Short: "Rename a stopped guest",
		Long: `Its events, restore points, plans and start order follow it, and it keeps its UUID, MAC addresses and disk serial
numbers. Existing backups keep their file names, and the next one is a full backup. The old name is free at once.`,
		Args:              cobra.ExactArgs(2),
		ValidArgsFunction: p.completeGuests,
		RunE: func(cmd *cobra.Command, args []string) error {
			g, err := p.client().Rename(cmd.Context(), args[0], console.RenameRequest{NewName: args[1], Operator: operator(), DryRun: o.dryRun})
			if err != nil {
				return err
			}
			warn(cmd, g.Warnings)
			return p.write(cmd.OutOrStdout(), g, func(w io.Writer) {
				markDryRun(w, o.dryRun)
				fmt.Fprintf(w, "guest %s renamed to %s\n", args[0], args[1])
			})
		},
	}
	o.flags(cmd, false)
	return p.withOutput(cmd)
}

func (p *app) guestDeleteCommand() *cobra.Command {
	var o mutationFlags
	var yes bool
	cmd := p.mutation("delete", "Delete a stopped guest", `Its disks are moved to deleted/ on each host, not erased. The saved memory of a suspended guest is erased.`, &o, false,
		func(ctx context.Context, cmd *cobra.Command, name string) (*console.Guest, error) {
			typed, err := confirm(cmd, yes || o.dryRun, "guest", name, "This deletes the guest from the cluster")
			if err != nil {
				return nil, err
			}
			return p.client().Delete(ctx, name, console.DeleteRequest{Confirm: typed, Operator: operator(), DryRun: o.dryRun})
		})
	cmd.Flags().BoolVar(&yes, "yes", false, "do not prompt for confirmation")
	return cmd
}

func (p *app) guestSwitchoverCommand() *cobra.Command {
	var o mutationFlags
	var drill string
	var restart bool
	cmd := p.mutation("switchover", "Migrate a guest to its replica's host (planned failover)", `A switchover is a planned failover, or live migration: primary and replica swap roles, and the guest keeps its replica
throughout. The memory of a mirrored guest is copied first; the default timeout does not count that time. The guest
stays if "pollux tasks stop" cancels the copy, the target becomes ineligible, or its own host's daemon restarts.

--restart skips the copy: the guest shuts down, with the same timeout as in a host shutdown, and boots on the other host.
That is logged as a failover, but not counted as a fault. If the replica is lost meanwhile, the guest boots where it was.

If HOST is specified, it must hold the replica. Nothing happens if the guest already runs there.`, &o, true,
		func(ctx context.Context, cmd *cobra.Command, name string) (*console.Guest, error) {
			if cmd.Flags().Changed("drill") && strings.TrimSpace(drill) == "" {
				return nil, usagef(`--drill: describe the test, e.g. "quarterly test, ticket 4711"`)
			}
			if to := cmd.Flags().Arg(1); to != "" {
				g, err := p.client().Guest(ctx, name)
				if err != nil {
					return nil, err
				}
				if moves, err := g.MovesTo(to); !moves {
					return g, err
				}
			}
			defer p.showMemoryCopy(ctx, cmd.ErrOrStderr(), name)()
			return p.client().Switchover(ctx, name, console.SwitchoverRequest{Restart: restart, Drill: drill, Operator: operator(), Wait: o.waitOption(), DryRun: o.dryRun})
		})
	cmd.Use = "switchover NAME [HOST]"
	cmd.Flags().BoolVar(&restart, "restart", false, "shut the guest down and boot it on the replica's host, instead of moving it live")
	cmd.Flags().StringVar(&drill, "drill", "", `record the switchover as a test with this description, for "pollux evidence"`)
	return cmd
}

func (p *app) guestProtectCommand() *cobra.Command {
	var o mutationFlags
	return p.mutation("protect", "Create a replica and wait until the guest is protected",
		"Waits until the guest has the protection that its mode asks for. In mirror mode, that is the state mirrored.", &o, true,
		func(ctx context.Context, cmd *cobra.Command, name string) (*console.Guest, error) {
			defer p.showMemoryCopy(ctx, cmd.ErrOrStderr(), name)()
			return p.client().Protect(ctx, name, console.ProtectRequest{Operator: operator(), Wait: o.waitOption(), DryRun: o.dryRun})
		})
}

func (p *app) guestListCommand() *cobra.Command {
	var tag string
	cmd := &cobra.Command{
		Use:   "list",
		Short: "List guests (VMs)",
		Args:  cobra.NoArgs,
		RunE: withRequestTimeout(func(ctx context.Context, cmd *cobra.Command, _ []string) error {
			guests, err := p.client().Guests(ctx)
			if err != nil {
				return err
			}
			if guests, err = withTag(guests, tag); err != nil {
				return err
			}
			return p.write(cmd.OutOrStdout(), guests, func(w io.Writer) { guestTable(w, guests) })
		}),
	}
	cmd.Flags().StringVar(&tag, "tag", "", "filter by tag")
	return p.withOutput(cmd)
}

func (p *app) guestStatusCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:               "status NAME",
		Short:             "Show a guest's configuration, state and statistics",
		Args:              cobra.ExactArgs(1),
		ValidArgsFunction: p.completeGuests,
		RunE: withRequestTimeout(func(ctx context.Context, cmd *cobra.Command, args []string) error {
			g, err := p.client().Guest(ctx, args[0])
			return p.respond(cmd, g, err, func(w io.Writer) { guestDetails(w, g) })
		}),
	}
	return p.withOutput(cmd)
}
