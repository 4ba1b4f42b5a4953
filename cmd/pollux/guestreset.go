package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"time"

	"github.com/spf13/cobra"

	"github.com/pollux-ha/pollux/cluster/ipc"
	"github.com/pollux-ha/pollux/console"
	"github.com/pollux-ha/pollux/internal/textfmt"
)

func (p *app) guestRebootCommand() *cobra.Command {
	var o mutationFlags
	var yes bool
	cmd := p.mutation("reboot", "Shut down a guest and start it again", `Shuts the guest down like "pollux guest stop", by force after its stop timeout, and starts it with its pending hardware
changes. It starts mirrored, and is protected once its memory is copied. The reboot continues if this command is interrupted
or the guest fails over. "pollux guest stop" cancels the start.`, &o, true,
		func(ctx context.Context, _ *cobra.Command, name string) (*console.Guest, error) {
			return p.client().Reboot(ctx, name, console.RebootRequest{Operator: operator(), Wait: o.waitOption(), DryRun: o.dryRun})
		})
	cmd.Flags().BoolVar(&yes, "yes", false, "do not prompt for confirmation when rebooting several guests")
	return cmd
}

func (p *app) guestResetCommand() *cobra.Command {
	var o mutationFlags
	var yes bool
	cmd := p.mutation("reset", "Reset a guest (hard reboot)", `Reboots the guest immediately, like the reset button, after confirmation. Data not yet written to disk is lost. The
guest stays protected. This also restarts a guest kept after a crash (--on-panic keep).`, &o, false,
		func(ctx context.Context, cmd *cobra.Command, name string) (*console.Guest, error) {
			if _, err := confirm(cmd, yes || o.dryRun, "guest", name, "This resets the guest without a shutdown"); err != nil {
				return nil, err
			}
			return p.client().Reset(ctx, name, console.ResetRequest{Operator: operator(), DryRun: o.dryRun})
		})
	cmd.Flags().BoolVar(&yes, "yes", false, "do not prompt for confirmation")
	return cmd
}

const dumpPollInterval = 250 * time.Millisecond

func (p *app) guestDumpCommand() *cobra.Command {
	var wait time.Duration
	cmd := &cobra.Command{
		Use:   "dump NAME FILE",
		Short: "Write a crashed guest's memory to a core dump",
		Long: `Writes the memory and vCPU registers of a guest kept after a crash (--on-panic keep) to an ELF core file for crash or
gdb. FILE is the absolute path of a new file on the primary host, in a directory that the host's configuration allows.
The guest stays paused; continue with "pollux guest reset" or "pollux guest stop".

The file has a PT_LOAD segment per memory range, an NT_PRSTATUS note and a QEMU note per vCPU, and holes for unused
memory.`,
		Args:              cobra.ExactArgs(2),
		ValidArgsFunction: p.completeGuests,
		RunE: func(cmd *cobra.Command, args []string) error {
			ctx, cancel := context.WithTimeout(cmd.Context(), wait)
			defer cancel()
			name, path := args[0], args[1]
			g, err := p.client().Dump(ctx, name, console.DumpRequest{Path: path, Operator: operator(), DryRun: isDryRun(cmd)})
			if err != nil {
				return err
			}
			d := &ipc.Dump{Path: path}
			for !isDryRun(cmd) && !d.Done {
				select {
				case <-ctx.Done():
					return fmt.Errorf("the dump is still running after %v: see `pollux guest status %s -o json`", wait, textfmt.Shell(name))
				case <-time.After(dumpPollInterval):
				}
				if g, err = p.client().Guest(ctx, name); err != nil {
					return err
				}
				if now := dumpOf(g); now != nil && now.Path == path {
					d = now
				}
			}
			if d.Error != "" {
				return errors.New(d.Error)
			}
			return p.write(cmd.OutOrStdout(), g, func(w io.Writer) {
				if isDryRun(cmd) {
					fmt.Fprintf(w, "dry run: dump guest %s to %s:%s\n", name, g.Primary, path)
					return
				}
				fmt.Fprintf(w, "guest %s: dumped to %s:%s (%s)\n", name, g.Primary, path, bytesText(uint64(d.Bytes)))
			})
		},
	}
	cmd.Flags().DurationVar(&wait, "wait", 10*time.Minute, "how long to wait for the dump")
	return p.withOutput(withDryRun(cmd))
}

// dumpOf returns the last dump that was requested from a guest's primary, or nil.
func dumpOf(g *console.Guest) *ipc.Dump {
	for _, p := range g.Processes {
		if p.Status != nil && p.Status.Role == ipc.RolePrimary {
			return p.Status.Dump
		}
	}
	return nil
}
