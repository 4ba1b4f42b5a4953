package main

import (
	"context"
	"fmt"

	"github.com/spf13/cobra"

	"github.com/pollux-ha/pollux/cluster/host/disks"
	"github.com/pollux-ha/pollux/console"
	"github.com/pollux-ha/pollux/internal/textfmt"
)

func (p *app) guestSuspendCommand() *cobra.Command {
	var o mutationFlags
	cmd := p.mutation("suspend", "Pause a guest and save its memory to disk (hibernate)", `Pauses the guest and saves its memory next to its disks on both hosts. It then uses no memory or CPU, both hosts can be
powered off, and either can resume it. "pollux guest status" shows the progress. If a host has less free disk space than
the guest has memory, the command fails and the guest keeps running.`, &o, true,
		func(ctx context.Context, _ *cobra.Command, name string) (*console.Guest, error) {
			return p.client().Suspend(ctx, name, console.SuspendRequest{Operator: operator(), Wait: o.waitOption(), DryRun: o.dryRun})
		})
	cmd.Flags().Bool("yes", false, "with several guests: do not prompt for confirmation")
	return cmd
}

func (p *app) guestResumeCommand() *cobra.Command {
	var o mutationFlags
	var host string
	cmd := p.mutation("resume", "Resume (unpause) a suspended guest", `Wakes the guest on the host that last ran it, or on the other host if the first is unreachable or its saved memory is
unusable. Protection returns once the replica is synchronized. Unlike "pollux guest start", this never boots a guest.`, &o, true,
		func(ctx context.Context, _ *cobra.Command, name string) (*console.Guest, error) {
			return p.client().Resume(ctx, name, console.ResumeRequest{Host: host, Operator: operator(), Wait: o.waitOption(), DryRun: o.dryRun})
		})
	cmd.Flags().StringVar(&host, "host", "", "preferred host to resume on")
	return cmd
}

func (p *app) guestDiscardMemoryCommand() *cobra.Command {
	var o mutationFlags
	var yes bool
	cmd := p.mutation("discard-memory", "Discard a suspended guest's saved memory", `The guest becomes stopped, as if it had lost power when it was suspended. Data not written to disk is lost, and the next
start is a cold boot. Requires confirmation.`, &o, false,
		func(ctx context.Context, cmd *cobra.Command, name string) (*console.Guest, error) {
			typed, err := confirm(cmd, yes || o.dryRun, "guest", name, "This discards all data that exists only in the guest's memory")
			if err != nil {
				return nil, err
			}
			return p.client().DiscardMemory(ctx, name, console.DiscardMemoryRequest{Confirm: typed, Operator: operator(), DryRun: o.dryRun})
		})
	cmd.Flags().BoolVar(&yes, "yes", false, "do not prompt for confirmation")
	return cmd
}

// checkNotSuspended returns an error if disk belongs to a suspended guest. Such a disk must not be changed: the other
// host would resume the guest and overwrite the change.
func checkNotSuspended(disk string) error {
	if memory := disks.Suspended(disk); memory != "" {
		return fmt.Errorf("%s belongs to a suspended guest whose saved memory (%s) depends on its current contents: resume and stop the guest first, or run `pollux guest discard-memory NAME`",
			textfmt.Shell(disk), textfmt.Shell(memory))
	}
	return nil
}
