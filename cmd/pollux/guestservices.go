package main

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/pollux-ha/pollux/cluster/host/qga"
	"github.com/pollux-ha/pollux/cluster/ipc"
	"github.com/pollux-ha/pollux/console"
	"github.com/pollux-ha/pollux/internal/textfmt"
)

// guestAgentCommand is "pollux guest agent".
func (p *app) guestAgentCommand() *cobra.Command {
	var limit time.Duration
	cmd := &cobra.Command{
		Use:   "agent NAME " + strings.Join(qga.Commands(), "|"),
		Short: "Send a command to the QEMU guest agent",
		Long: `The agent (package qemu-guest-agent) must be running in the guest. It needs no configuration.

  ping           check that the agent responds
  info           show the guest's operating system
  version        show the agent's version and capabilities
  freeze         flush and freeze (quiesce) the file systems
  thaw           thaw the file systems
  freeze-status  print "frozen" or "thawed"
  shutdown       shut down from inside, if the guest ignores the power button

File systems are thawed automatically after --limit and after a failover or switchover. Windows holds a freeze for at
most 10 seconds. If they were already thawed, thaw fails with exit code 9: data copied in the meantime is inconsistent,
so copy it again.

Exit code 9 also means that the agent refused the command, and 10 that it is not responding.`,
		Args: cobra.ExactArgs(2),
		ValidArgsFunction: func(cmd *cobra.Command, args []string, typed string) ([]cobra.Completion, cobra.ShellCompDirective) {
			if len(args) == 1 {
				return qga.Commands(), cobra.ShellCompDirectiveNoFileComp
			}
			return p.completeGuests(cmd, args, typed)
		},
		RunE: func(cmd *cobra.Command, args []string) error {
			if err := qga.Check(args[1]); err != nil {
				return usagef("%w", err)
			}
			a, err := p.client().Agent(cmd.Context(), args[0], console.AgentRequest{Command: args[1], LimitSeconds: limit.Seconds(), Operator: operator(), DryRun: isDryRun(cmd)})
			if err != nil {
				return err
			}
			if !a.ThawsAt.IsZero() {
				fmt.Fprintf(cmd.ErrOrStderr(), "frozen until %s at the latest: `pollux guest agent %s thaw`\n", a.ThawsAt.Local().Format(time.TimeOnly), textfmt.Shell(args[0]))
			}
			return p.write(cmd.OutOrStdout(), a, func(w io.Writer) { writeAnswer(w, a, isDryRun(cmd)) })
		},
	}
	cmd.Flags().DurationVar(&limit, "limit", 0, "with freeze: thaw automatically after this time, 1s to 24h (default: 5m)")
	return p.withOutput(withDryRun(cmd))
}

// writeAnswer prints a guest agent's response as text.
func writeAnswer(w io.Writer, a *console.AgentAnswer, dryRun bool) {
	var text bytes.Buffer
	switch {
	case dryRun:
		fmt.Fprintf(w, "dry run: guest %s, agent %s\n", a.Guest, a.Command)
	case len(a.Answer) == 0 || string(a.Answer) == "{}" || json.Indent(&text, a.Answer, "", "  ") != nil:
		fmt.Fprintf(w, "guest %s, agent %s: done\n", a.Guest, a.Command)
	default:
		fmt.Fprintln(w, textfmt.JSON(text.String()))
	}
}

// guestBalloonCommand is "pollux guest balloon".
func (p *app) guestBalloonCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "balloon NAME SIZE|full",
		Short: "Set a guest's memory balloon target",
		Long: `Requests that the guest keep only SIZE of its memory, at least 64M, and release the rest on both hosts. "full" restores
all memory. The guest complies as far and as fast as it can; "pollux guest status" shows the progress. The target
persists across failovers, switchovers and reboots until the guest is stopped.

Unused memory is always returned to the hosts. Ballooning also reclaims memory that the guest would use for caches.`,
		Args:              cobra.ExactArgs(2),
		ValidArgsFunction: p.completeGuests,
		RunE: func(cmd *cobra.Command, args []string) error {
			keep, err := p.balloonSize(cmd.Context(), args[0], args[1])
			if err != nil {
				return err
			}
			g, err := p.client().Balloon(cmd.Context(), args[0], console.BalloonRequest{MemoryBytes: keep, Operator: operator(), DryRun: isDryRun(cmd)})
			if err != nil {
				return err
			}
			return p.writeGuest(cmd.OutOrStdout(), g, isDryRun(cmd))
		},
	}
	return p.withOutput(withDryRun(cmd))
}

// balloonSize returns how much memory the guest should keep, in bytes.
func (p *app) balloonSize(ctx context.Context, name, size string) (uint64, error) {
	if size == "full" {
		g, err := p.client().Guest(ctx, name)
		if err != nil {
			return 0, err
		}
		return g.Spec.MemoryBytes, nil
	}
	n, err := parseBytes(size)
	if err != nil {
		return 0, usagef("size %s: %w", size, err)
	}
	return n, nil
}

// describeBalloon describes a guest's balloon and memory use in one line.
func describeBalloon(b *ipc.Balloon) string {
	if !b.Driver {
		return fmt.Sprintf("memory: target %s, but the guest has no balloon driver", bytesText(b.Target))
	}
	s := "memory: currently " + bytesText(b.Current)
	if b.Target != b.Current {
		s += fmt.Sprintf(" (target %s)", bytesText(b.Target))
	}
	if b.Total > 0 {
		s += fmt.Sprintf("; guest reports %s free, %s available of %s", bytesText(b.Free), bytesText(b.Available), bytesText(b.Total))
	}
	return s + fmt.Sprintf("; %s released so far", bytesText(b.Discarded))
}
