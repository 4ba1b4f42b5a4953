package main

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"maps"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"github.com/pollux-ha/pollux/cluster/backup/diskjobs"
	"github.com/pollux-ha/pollux/console"
	"github.com/pollux-ha/pollux/internal/schedule"
	"github.com/pollux-ha/pollux/internal/textfmt"
)

func (p *app) guestSnapshotCommand() *cobra.Command {
	cmd := commandGroup("snapshot", "Manage a guest's snapshots", `A snapshot is a point-in-time copy of a guest's disks, and optionally its memory, on one of its hosts: an instant
reflink on XFS and Btrfs, otherwise a full copy. It is not a backup, because it is lost if that host is lost.`)
	for _, c := range []*cobra.Command{p.snapshotCreateCommand(), p.snapshotListCommand(), p.snapshotRevertCommand(), p.snapshotDeleteCommand(), p.snapshotScheduleCommand()} {
		c.ValidArgsFunction = p.completeGuests
		cmd.AddCommand(p.withOutput(c))
	}
	return cmd
}

func (p *app) snapshotCreateCommand() *cobra.Command {
	var r console.SnapshotRequest
	var w jobWaitFlags
	var keep string
	cmd := &cobra.Command{
		Use:   "create NAME SNAPSHOT",
		Short: "Create a snapshot of a guest",
		Long: `The guest may be running or stopped. The snapshot is taken and stored on the replica's host if there is one. If the
guest agent responds, it freezes the file systems briefly.

With --memory, the snapshot includes the running guest's memory, so a revert resumes from that point. File systems are
then not frozen. A guest without a replica is paused while its memory is saved.`,
		Args: cobra.ExactArgs(2),
		RunE: func(cmd *cobra.Command, args []string) error {
			if cmd.Flags().Changed("keep") {
				d, err := keepTime(keep)
				if err != nil {
					return err
				}
				r.KeepSeconds = d.Seconds()
			}
			r.Snapshot, r.Operator = args[1], operator()
			b, err := p.client().Snapshot(cmd.Context(), args[0], r)
			if err != nil {
				return err
			}
			warn(cmd, b.Warnings)
			if r.DryRun || w.noWait {
				return p.write(cmd.OutOrStdout(), b, func(out io.Writer) {
					fmt.Fprintf(out, "%sguest %s: snapshot %s: %s\n", dryRunPrefix(r.DryRun), b.Guest, r.Snapshot, describeSpaceNeeded(b))
				})
			}
			if p.output == formatTable {
				fmt.Fprintln(cmd.OutOrStdout(), describeSpaceNeeded(b))
			}
			if err := p.awaitJob(cmd, w, b); err != nil {
				return err
			}
			all, err := p.client().Snapshots(cmd.Context(), args[0])
			if err != nil {
				return err
			}
			for _, n := range all.Snapshots {
				if n.Name == r.Snapshot && n.NotFrozen != "" {
					warn(cmd, []string{"the snapshot is only crash-consistent, because the file systems were not frozen: " + n.NotFrozen})
				}
			}
			return p.writeSnapshots(cmd, all)
		},
	}
	cmd.Flags().StringVar(&r.Note, "note", "", "description of the snapshot")
	cmd.Flags().StringVar(&keep, "keep", "", "retention: delete the snapshot after this time, e.g. 7d or 12h (default: never)")
	cmd.Flags().BoolVar(&r.Memory, "memory", false, "include the guest's memory (RAM and VM state)")
	cmd.Flags().BoolVar(&r.NoFreeze, "no-freeze", false, "do not freeze (quiesce) the guest's file systems")
	cmd.Flags().StringVar(&r.Host, "host", "", "host of the guest that creates and stores the snapshot")
	w.flags(cmd, &r.DryRun)
	return cmd
}

// keepTime parses --keep.
func keepTime(text string) (time.Duration, error) {
	d, err := parseDuration(text, uint64(diskjobs.MaxKeep/(24*time.Hour)))
	if err != nil || d <= 0 {
		return 0, usagef("--keep %s: expected a duration such as 7d or 12h, up to ten years", text)
	}
	return d, nil
}

func (p *app) snapshotScheduleCommand() *cobra.Command {
	var r console.ScheduleSnapshotsRequest
	var keep string
	var off bool
	cmd := &cobra.Command{
		Use:   "schedule NAME --when SCHEDULE --keep TIME",
		Short: "Schedule automatic snapshots",
		Long: `Takes the first snapshot immediately and the rest on schedule while the guest runs. Each is deleted after --keep, but not
while the guest is stopped or too few newer ones exist. A missed snapshot raises an alarm. For an existing schedule, omitted settings stay.`,
		Args: cobra.ExactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			var kept bool
			if !off {
				g, err := p.currentGuest(cmd)
				if err != nil {
					return err
				}
				if r.Revision, r.Reset = basedOn(g.Revisions["snapshot-schedule"]); g.SnapshotSchedule != nil {
					kept = keepOmitted(cmd, &r.SnapshotPlan, &g.SnapshotSchedule.Plan)
				}
			}
			if keep != "" {
				d, err := keepTime(keep)
				if err != nil {
					return err
				}
				r.KeepSeconds = int64(d / time.Second)
			}
			if off && (r.SnapshotPlan != console.SnapshotPlan{} || keep != "") || !off && (r.When == "" || keep == "" && r.KeepSeconds == 0) {
				return usagef("specify --keep and --when (such as %s), or only --off", schedule.Forms)
			}
			if !off && !kept { // the daemon validates a change to an existing schedule
				var err error
				if r.Zone, err = zoneOr(r.Zone); err != nil {
					return err
				}
				if _, err := r.Complete(); err != nil {
					return usagef("%w", err)
				}
			}
			r.Operator = operator()
			now, err := p.client().ScheduleSnapshots(cmd.Context(), args[0], r)
			return p.respond(cmd, now, err, func(w io.Writer) {
				fmt.Fprintf(w, "%sguest %s: %s\n", dryRunPrefix(r.DryRun), textfmt.Text(args[0]), scheduleText(now.Schedule))
			})
		},
	}
	f := cmd.Flags()
	f.StringVar(&r.When, "when", "", "schedule, e.g. "+schedule.Forms)
	f.StringVar(&r.Zone, "zone", "", "time zone for --when, e.g. Europe/Berlin (default: local)")
	f.StringVar(&keep, "keep", "", "retention: delete each snapshot after this time, e.g. 7d or 12h")
	f.BoolVar(&r.Memory, "memory", false, "include the guest's memory (RAM and VM state)")
	f.BoolVar(&r.NoFreeze, "no-freeze", false, "do not freeze (quiesce) the guest's file systems")
	lockFlag(f, &r.LockSeconds)
	f.BoolVar(&r.AllowDeletion, "allow-deletion", false, "confirm a shorter lock for future snapshots")
	resetFlag(f)
	f.BoolVar(&off, "off", false, "remove the schedule; existing snapshots are kept until they expire")
	dryRunFlag(f, &r.DryRun)
	return cmd
}

// scheduleText describes a guest's snapshot schedule in one line.
func scheduleText(s *console.SnapshotSchedule) string {
	if s == nil {
		return "no snapshot schedule"
	}
	text := fmt.Sprintf("snapshots %s; the next one is due at %s", s.Plan.Description(), minuteText(s.Next))
	if f := s.Failure; f != nil {
		text += fmt.Sprintf("; the last one failed on %s: %s", f.Host, f.Error)
	}
	return textfmt.Text(text)
}

func (p *app) snapshotListCommand() *cobra.Command {
	return &cobra.Command{
		Use:   "list NAME",
		Short: "List a guest's snapshots and its hosts' free disk space",
		Args:  cobra.ExactArgs(1),
		RunE: withRequestTimeout(func(ctx context.Context, cmd *cobra.Command, args []string) error {
			all, err := p.client().Snapshots(ctx, args[0])
			if err != nil {
				return err
			}
			return p.writeSnapshots(cmd, all)
		}),
	}
}

func (p *app) snapshotRevertCommand() *cobra.Command {
	var r restoreOptions
	cmd := &cobra.Command{
		Use:   "revert NAME SNAPSHOT",
		Short: "Restore a stopped guest to a snapshot",
		Long: `Rolls back the guest's disks, as "pollux guest restore" does from a backup. The guest next starts on the host that
stores the snapshot. All snapshots are kept, including later ones.

If the snapshot includes memory, the guest is left suspended and resumes from that point when started.`,
		Args: cobra.ExactArgs(2),
		RunE: func(cmd *cobra.Command, args []string) error {
			r.Snapshot = args[1]
			return p.restore(cmd, args[0], &r, p.client().Revert)
		},
	}
	cmd.Flags().BoolVar(&r.DisksOnly, "disks-only", false, "do not restore the snapshot's memory, so the guest boots")
	r.flags(cmd, false, true)
	return cmd
}

func (p *app) snapshotDeleteCommand() *cobra.Command {
	var r console.DeleteSnapshotRequest
	var yes bool
	cmd := &cobra.Command{
		Use:   "delete NAME SNAPSHOT",
		Short: "Delete a snapshot",
		Args:  cobra.ExactArgs(2),
		RunE: func(cmd *cobra.Command, args []string) error {
			r.Snapshot, r.Operator, r.DryRun = args[1], operator(), isDryRun(cmd)
			if _, err := confirm(cmd, yes || r.DryRun, "snapshot", r.Snapshot, fmt.Sprintf("%s cannot be reverted to %s after the snapshot is deleted", args[0], r.Snapshot)); err != nil {
				return err
			}
			left, err := p.client().DeleteSnapshot(cmd.Context(), args[0], r)
			if err != nil || isDryRun(cmd) {
				return p.wouldDo(cmd, left, err, "guest "+args[0]+": delete snapshot "+args[1])
			}
			return p.writeSnapshots(cmd, left)
		},
	}
	cmd.Flags().StringVar(&r.Host, "host", "", "host that stores the snapshot, if the name exists on two hosts")
	cmd.Flags().BoolVar(&yes, "yes", false, "do not prompt for confirmation")
	return withDryRun(cmd)
}

func (p *app) writeSnapshots(cmd *cobra.Command, all *console.Snapshots) error {
	return p.write(cmd.OutOrStdout(), all, func(w io.Writer) {
		rows := [][]string{{"SNAPSHOT", "CREATED", "HOST", "SIZE", "GUEST STATE", "MEMORY", "KEPT UNTIL", "NOTE"}}
		for _, n := range all.Snapshots {
			until := ""
			if !n.Expires.IsZero() {
				until = n.Expires.Local().Format(time.DateTime)
			}
			size := bytesText(n.Bytes)
			if n.Reflink {
				size = bytesText(n.Bytes+n.SharedBytes) + " (reflink)"
			}
			rows = append(rows, []string{n.Name, n.Time.Local().Format(time.DateTime), n.Host, size, n.State, memoryText(n), cmp.Or(until, "no expiry"), n.Note})
		}
		if len(all.Snapshots) == 0 {
			fmt.Fprintln(w, "no snapshots")
		} else {
			table(w, rows)
		}
		if all.Schedule != nil {
			fmt.Fprintln(w, scheduleText(all.Schedule))
		}
		for _, h := range slices.Sorted(maps.Keys(all.FreeBytes)) {
			fmt.Fprintf(w, "%s has %s free\n", h, bytesText(all.FreeBytes[h]))
		}
		for _, h := range all.Silent {
			fmt.Fprintf(w, "%s is not responding: its snapshots are not listed, and are lost if the host is lost\n", h)
		}
	})
}

// memoryText describes whether a snapshot includes the guest's memory, and how long that paused the guest.
func memoryText(n console.Snapshot) string {
	switch {
	case !n.Memory:
		return "no"
	case n.PauseSeconds > 0:
		return fmt.Sprintf("yes, paused for %.0f ms", n.PauseSeconds*1000)
	}
	return "yes"
}
