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
)

func (p *app) hostMaintenanceCommand() *cobra.Command {
	return commandGroup("maintenance", "Manage a host's maintenance mode", "",
		p.maintenanceOnCommand(), p.maintenanceOffCommand(), p.maintenancePlanCommand(), p.maintenanceCancelCommand())
}

func (p *app) maintenanceOnCommand() *cobra.Command {
	var o mutationFlags
	var t windowFlags
	var note string
	cmd := &cobra.Command{
		Use:   "on HOST",
		Short: "Enter maintenance mode and evacuate a host",
		Long: `Drains the host before a reboot, shutdown, power-off or repair. Its guests are switched over to their replicas and stay
away, even across restarts, until "pollux host maintenance off". The command returns when no guest runs there. Replicas
that another host can hold are moved afterwards: keep the host on until then. It holds the other replicas whenever
it is on.

Exit code 9 means that the host has the last good disk copy of a guest that should run, or is needed for quorum. Exit
code 6 means that some guests did not leave within --wait (5 minutes by default); they leave as soon as they can.
--dry-run shows the effect on each guest.

With --until or --for, maintenance ends automatically. If you run the command again, the end time and the note stay
unless you give new ones or --reset.`,
		Args: cobra.ExactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			_, until, err := t.span(time.Now())
			if err != nil {
				return err
			}
			q := console.MaintenanceRequest{On: true, Until: until, Note: note, Operator: operator(), Wait: o.waitOption(), DryRun: o.dryRun, Reset: isReset(cmd)}
			m, err := p.client().Maintain(cmd.Context(), args[0], q)
			if err != nil {
				return err
			}
			warn(cmd, m.Warnings)
			return p.write(cmd.OutOrStdout(), m, func(w io.Writer) { showMaintenance(w, m, o) })
		},
	}
	o.flags(cmd, true)
	t.flags(cmd)
	resetFlag(cmd.Flags())
	cmd.Flags().StringVar(&note, "note", "", "reason for the maintenance, shown in the status")
	return p.withOutput(cmd)
}

func showMaintenance(w io.Writer, m *console.HostMaintenance, o mutationFlags) {
	if o.dryRun {
		fmt.Fprintln(w, "dry run:")
	}
	var unprotected, moving []string
	for _, g := range m.Guests {
		fmt.Fprintf(w, "guest %s %s\n", g.Guest, g.Step)
		if g.ReplicaMoves {
			moving = append(moving, g.Guest)
		}
		if g.Alone {
			unprotected = append(unprotected, g.Guest)
		}
	}
	switch {
	case o.dryRun && !m.Until.IsZero():
		fmt.Fprintf(w, "%s is kept free of guests\n", m.Host)
	case o.dryRun:
		fmt.Fprintf(w, "%s is kept free of guests until `pollux host maintenance off`\n", m.Host)
	case o.noWait:
		fmt.Fprintf(w, "%s is in maintenance; its guests are being evacuated\n", m.Host)
	case len(moving) > 0:
		fmt.Fprintf(w, "%s is in maintenance and runs no guests. Keep it on until its replicas have moved: see `pollux host show %s`\n", m.Host, textfmt.Shell(m.Host))
	default:
		fmt.Fprintf(w, "%s is in maintenance and runs no guests: it can be powered off\n", m.Host)
	}
	if !m.Until.IsZero() {
		fmt.Fprintln(w, "Maintenance ends automatically:", weekdayText(m.Until))
	}
	if len(moving) > 0 {
		fmt.Fprintf(w, "Unprotected if the host is powered off before their replicas have moved: %s\n", strings.Join(moving, ", "))
	}
	if len(unprotected) > 0 {
		fmt.Fprintf(w, "Unprotected while the host is off: %s\n", strings.Join(unprotected, ", "))
	}
}

func (p *app) maintenanceOffCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "off HOST",
		Short: "Exit maintenance mode",
		Long:  `The host may run guests again. Evacuated guests stay where they are. Move one back with "pollux guest switchover".`,
		Args:  cobra.ExactArgs(1),
		RunE: withRequestTimeout(func(ctx context.Context, cmd *cobra.Command, args []string) error {
			m, err := p.client().Maintain(ctx, args[0], console.MaintenanceRequest{Operator: operator(), DryRun: isDryRun(cmd)})
			return p.respond(cmd, m, err, func(w io.Writer) {
				fmt.Fprintf(w, "%s%s is no longer in maintenance\n", map[bool]string{true: "dry run: "}[isDryRun(cmd)], m.Host)
			})
		}),
	}
	return p.withOutput(withDryRun(cmd))
}

// describeMaintenance describes a host's ongoing maintenance in one line.
func describeMaintenance(m *console.Maintenance) string {
	text := "in maintenance since " + m.Since.Local().Format(time.DateTime)
	if !m.Until.IsZero() {
		text += ", until " + weekdayText(m.Until)
	}
	if m.By != "" {
		text += ", by " + m.By
	}
	if m.Note != "" {
		text += ": " + m.Note
	}
	return text
}
