package main

import (
	"context"
	"fmt"
	"io"
	"maps"
	"slices"

	"github.com/spf13/cobra"

	"github.com/pollux-ha/pollux/console"
)

func (p *app) hostShutdownCommand() *cobra.Command {
	var o mutationFlags
	var yes bool
	cmd := &cobra.Command{
		Use:   "host-shutdown",
		Short: "Move or stop this host's guests before power-off",
		Long: `Protected guests are switched over to their replicas. The others are shut down and restart when the host returns. The
command waits until no guest is left. A mirrored guest whose memory can't be copied in time shuts down and restarts on
its mirror; --dry-run shows which guests that concerns.

Under systemd this happens automatically. With another init system, run the command before stopping the daemon during a
halt or reboot. If you do not power off the host after all, restart the daemon.`,
		Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			c := p.client()
			host, err := thisHost(cmd, c)
			if err != nil {
				return err
			}
			typed, err := confirm(cmd, yes || o.dryRun, "host", host, "This shuts down all guests on "+host+" that cannot move to another host")
			if err != nil {
				return err
			}
			r, err := c.HostShutdown(cmd.Context(), console.HostShutdownRequest{Confirm: typed, Operator: operator(), Wait: o.waitOption(), DryRun: o.dryRun})
			return p.respond(cmd, r, err, func(w io.Writer) {
				for _, guest := range slices.Sorted(maps.Keys(r.Guests)) {
					fmt.Fprintf(w, "guest %s: %s\n", guest, r.Guests[guest])
				}
				switch {
				case o.dryRun:
					fmt.Fprintf(w, "dry run: move or shut down all guests on %s\n", r.Host)
				case o.noWait:
					fmt.Fprintf(w, "%s is moving or shutting down its guests\n", r.Host)
				default:
					fmt.Fprintf(w, "no guest is left on %s: it can be powered off\n", r.Host)
				}
			})
		},
	}
	o.flags(cmd, true)
	cmd.Flags().BoolVar(&yes, "yes", false, "do not prompt for confirmation")
	return p.withOutput(cmd)
}

// thisHost returns the name of the member whose daemon the client is connected to.
func thisHost(cmd *cobra.Command, c *console.Client) (string, error) {
	ctx, cancel := context.WithTimeout(cmd.Context(), requestTimeout)
	defer cancel()
	s, err := c.Status(ctx)
	if err != nil {
		return "", err
	}
	return s.Host, nil
}
