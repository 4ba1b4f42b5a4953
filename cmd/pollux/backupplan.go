package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"path/filepath"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/pollux-ha/pollux/cluster/alarms/alert"
	"github.com/pollux-ha/pollux/cluster/backup/backupplan"
	"github.com/pollux-ha/pollux/console"
	"github.com/pollux-ha/pollux/internal/schedule"
	"github.com/pollux-ha/pollux/internal/textfmt"
)

func (p *app) backupCommand() *cobra.Command {
	plan := commandGroup("plan", "Manage scheduled backups", "")
	plan.AddCommand(p.backupPlanSetCommand(), p.backupPlanRunCommand(), p.backupPlanAdoptCommand(),
		p.backupOperationCommand("remove NAME", "Remove a backup plan; existing backups are kept", (*console.Client).RemoveBackupPlan, func(name string, b *console.Backups) string {
			return fmt.Sprintf("guest %s: backup plan removed; its backups remain in %s", name, cmp.Or(b.Plan, &console.BackupPlan{}).Directory)
		}))
	cmd := commandGroup("backup", "Schedule, list, stop and restore backups", `To create a single backup, use "pollux guest backup".`,
		plan, p.backupPolicyCommand(), p.backupListCommand(), p.backupRestoreCommand(),
		p.backupOperationCommand("stop NAME", "Cancel a running backup", (*console.Client).StopBackup, func(name string, b *console.Backups) string {
			return fmt.Sprintf("guest %s: %s is stopping the backup", name, cmp.Or(b.Running, &backupplan.Running{}).Host)
		}))
	cmd.AddCommand(p.holdCommands()...)
	return cmd
}

func (p *app) backupPlanSetCommand() *cobra.Command {
	var r console.SetBackupPlanRequest
	var complete func(kept bool) error
	cmd := &cobra.Command{
		Use:   "set NAME --to DIRECTORY --when SCHEDULE",
		Short: "Create or change a backup plan: schedule, target and retention",
		Long: `Creates the guest's backup plan or changes it; omitted settings stay. One of the guest's hosts runs each backup, even if the
other is down. Failed backups are retried and missed backups are caught up. An alarm is raised if backups keep failing
or are overdue.

DIRECTORY must exist on both hosts unless --host is set. After the first backup, only changes are copied. A backup is
deleted once --keep newer ones exist, unless --keep-hourly to --keep-yearly retain it. The plan takes precedence over
backup policies.`,
		Args:              cobra.ExactArgs(1),
		ValidArgsFunction: p.completeGuests,
		RunE: func(cmd *cobra.Command, args []string) error {
			g, err := p.currentGuest(cmd)
			if err != nil {
				return err
			}
			var current *console.BackupPlan
			if g.Backups != nil && g.Backups.Policy == "" {
				current = g.Backups.Plan
			}
			if err := complete(keepOmitted(cmd, &r.BackupPlan, current)); err != nil {
				return err
			}
			r.Revision, r.Reset = basedOn(g.Revisions["backup-plan"])
			r.Operator = operator()
			b, err := p.client().SetBackupPlan(cmd.Context(), args[0], r)
			return p.respond(cmd, b, err, func(w io.Writer) {
				markDryRun(w, r.DryRun)
				fmt.Fprintf(w, "guest %s is backed up to %s %s; next backup: %s\n", textfmt.Text(args[0]), textfmt.Text(r.Directory), textfmt.Text(planText(&r.BackupPlan)), minuteText(b.Next))
				showCost(cmd, w, b.Cost)
				if b.Change != nil {
					showRetentionEffect(cmd, w, *b.Change)
				}
			})
		},
	}
	f := cmd.Flags()
	complete = planFlags(f, &r.BackupPlan, &r.AllowDeletion)
	f.StringVar(&r.Host, "host", "", `run backups on this host only; "" for either host`)
	dryRunFlag(f, &r.DryRun)
	return p.withOutput(cmd)
}

// planFlags adds the flags that plans and policies share. The returned function validates them and completes the plan.
// Call it after keepOmitted.
func planFlags(f *pflag.FlagSet, r *console.BackupPlan, allowDeletion *bool) func(kept bool) error {
	var overdue time.Duration
	f.StringVar(&r.Directory, "to", "", "target directory, preferably on shared storage mounted on both hosts, or s3:NAME/PREFIX")
	f.StringVar(&r.When, "when", "", "schedule, e.g. "+schedule.Forms)
	f.StringVar(&r.Zone, "zone", "", "time zone for --when, e.g. Europe/Berlin (default: local)")
	f.IntVar(&r.Keep, "keep", backupplan.DefaultKeep, "retention: number of recent backups that can always be restored")
	f.IntVar(&r.FullEvery, "full-every", 0, "begin an independent chain with a full backup after this many backups; 0: never")
	f.BoolVar(&r.NoFreeze, "no-freeze", false, "do not freeze (quiesce) the guest's file systems")
	f.BoolVar(&r.AllowUnencrypted, "allow-unencrypted", false, "back up with encryption off although earlier backups were encrypted")
	f.BoolVar(&r.Check, "check", false, "verify each backup and the backups it depends on")
	f.DurationVar(&overdue, "overdue-after", backupplan.DefaultOverdueAfter, "raise an alarm if a backup is not complete this long after its scheduled time")
	calendarFlags(f, &r.Calendar)
	lockFlag(f, &r.LockSeconds)
	f.BoolVar(allowDeletion, "allow-deletion", false, "confirm a shorter retention or lock; --dry-run lists the backups that expire")
	resetFlag(f)
	return func(kept bool) error {
		if r.Directory == "" || r.When == "" {
			return usagef("--to DIRECTORY and --when are required; a schedule looks like %s", schedule.Forms)
		}
		if r.Keep < 1 || overdue < time.Second { // the API would treat 0 as the default
			return usagef("--keep must be at least 1, and --overdue-after at least 1s")
		}
		if !kept && !f.Changed("keep") {
			r.Keep = 0 // so that the default does not silently replace a longer retention
		}
		var err error
		if r.Zone, err = zoneOr(r.Zone); err != nil {
			return err
		}
		if r.Directory = filepath.Clean(r.Directory); !kept || f.Changed("overdue-after") {
			r.OverdueAfterSeconds = int64(overdue / time.Second)
		}
		if _, err := r.Complete(); err != nil {
			return usagef("%w", err)
		}
		return nil
	}
}

func calendarFlags(f *pflag.FlagSet, c *backupplan.Calendar) {
	for _, r := range c.Rules() {
		f.IntVar(r.Count, "keep-"+r.Name, 0, "retention: also keep one backup for each of this many "+r.Unit)
	}
}

func planText(p *console.BackupPlan) string {
	return fmt.Sprintf("%s (%s), keeping %d%s", p.When, p.Zone, cmp.Or(p.Keep, backupplan.DefaultKeep), p.CalendarText()+p.LockText())
}

// showCost prints the estimate for a plan or policy. c may be nil.
func showCost(cmd *cobra.Command, w io.Writer, c *console.BackupCost) {
	if c == nil {
		return
	}
	if fmt.Fprintln(w, "estimated space:", c); !c.Fits() {
		warn(cmd, []string{backupplan.MayNotFit})
	}
}

// minuteText formats a time to the minute, in the local time zone.
func minuteText(at time.Time) string { return at.Local().Format("2006-01-02 15:04 MST") }

// backupOperationCommand returns a command that runs an operation on a guest's backups. done formats the result from
// the state of the backups before the operation.
func (p *app) backupOperationCommand(use, short string, send func(*console.Client, context.Context, string, console.BackupOrder) (*console.Backups, error), done func(string, *console.Backups) string) *cobra.Command {
	var r console.BackupOrder
	cmd := &cobra.Command{
		Use: use, Short: short, Args: cobra.ExactArgs(1), ValidArgsFunction: p.completeGuests,
		RunE: func(cmd *cobra.Command, args []string) error {
			r.Operator = operator()
			b, err := send(p.client(), cmd.Context(), args[0], r)
			return p.respond(cmd, b, err, func(w io.Writer) {
				markDryRun(w, r.DryRun)
				fmt.Fprintln(w, done(textfmt.Text(args[0]), b))
			})
		},
	}
	dryRunFlag(cmd.Flags(), &r.DryRun)
	return p.withOutput(cmd)
}

func (p *app) backupPlanRunCommand() *cobra.Command {
	var wait time.Duration
	run := func(c *console.Client, ctx context.Context, name string, r console.BackupOrder) (*console.Backups, error) {
		before, err := c.RunBackupPlan(ctx, name, r)
		if err != nil || r.DryRun {
			return &console.Backups{Plan: cmp.Or(before, &console.Backups{}).Plan}, err
		}
		ctx, cancel := context.WithTimeout(ctx, wait)
		defer cancel()
		return awaitPlannedBackup(ctx, c, name, before)
	}
	cmd := p.backupOperationCommand("run NAME", "Run a guest's backup plan now", run, func(name string, b *console.Backups) string {
		if b.Last == nil {
			return fmt.Sprintf("guest %s: backed up by its plan", name)
		}
		return fmt.Sprintf("guest %s: backed up to %s:%s (backup %d, %s)", name, b.Last.Host, b.Last.Directory, b.Last.Number, bytesText(uint64(b.Last.Bytes)))
	})
	cmd.Long = "Waits for the backup, up to --wait. The exit code is 1 after two failed attempts."
	cmd.Flags().DurationVar(&wait, "wait", 24*time.Hour, "how long to wait for the backup")
	return cmd
}

// awaitPlannedBackup waits for a requested run of a backup plan to end. It tolerates one failure, which a failover can
// cause.
func awaitPlannedBackup(ctx context.Context, c *console.Client, name string, before *console.Backups) (*console.Backups, error) {
	// An earlier backup that was missing may reappear as the last one.
	began, state := time.Now().Add(-time.Second), "the backup is still running"
	for {
		select {
		case <-ctx.Done():
			return nil, &exitError{exitTimeout, errors.New(state + ": see `pollux backup list`")}
		case <-time.After(backupPollInterval):
		}
		g, err := c.Guest(ctx, name)
		if ctx.Err() != nil {
			continue
		}
		if err != nil {
			return nil, fmt.Errorf("the backup was requested; check its result with `pollux backup list`: %w", err)
		}
		switch b := cmp.Or(g.Backups, &console.Backups{}); {
		case b.Last != nil && b.Last.Planned && (before.Last == nil || !b.Last.At.Equal(before.Last.At)) && (!b.Wanted || b.Last.At.After(began)):
			return b, nil
		case b.Failing() && (before.Failure == nil || b.Failure.InRow > before.Failure.InRow+1):
			return nil, fmt.Errorf("backup failed on %s and will be retried at %s: %s", b.Failure.Host, minuteText(b.Next), b.Failure.Error)
		case !b.Wanted:
			return nil, errors.New("the backup is damaged, was stopped, or its plan was removed: see `pollux alarm list`")
		case b.Waiting != "":
			state = "the backup has not begun, because " + b.Waiting
		default:
			state = "the backup is still running"
		}
	}
}

// guestBackups is a row of `pollux backup list`.
type guestBackups struct {
	Guest string `json:"guest"`
	console.Backups
}

func (p *app) backupListCommand() *cobra.Command {
	return p.withOutput(&cobra.Command{
		Use: "list", Short: "List backup plans and the status of their backups", Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			guests, err := p.client().Guests(cmd.Context())
			if err != nil {
				return err
			}
			all := make([]guestBackups, len(guests))
			for i, g := range guests {
				all[i] = guestBackups{g.Name, *cmp.Or(g.Backups, &console.Backups{})}
			}
			return p.write(cmd.OutOrStdout(), &all, func(w io.Writer) {
				rows := [][]string{{"GUEST", "PLAN", "LAST GOOD", "WHERE", "SIZE", "NOW"}}
				for _, b := range all {
					rows = append(rows, b.row())
				}
				table(w, rows)
			})
		},
	})
}

func (b *guestBackups) row() []string {
	plan, last, where, size, now := "none", "none", "-", "-", "-"
	if b.Plan != nil {
		plan, now = planText(b.Plan), "next at "+minuteText(b.Next)
	}
	if b.Policy != "" {
		plan = "policy " + b.Policy + ": " + plan
	}
	if l := b.Last; l != nil {
		last, where, size = minuteText(l.At), l.Host+":"+l.Directory, bytesText(uint64(l.Bytes))
	}
	switch r := b.Running; {
	case r != nil && r.Checking:
		now = "verifying on " + r.Host
	case r != nil:
		now = fmt.Sprintf("%s has copied %s of %s", r.Host, bytesText(uint64(r.Bytes)), bytesText(uint64(r.Of)))
	case b.Waiting != "":
		now = "waiting: " + b.Waiting
	case b.Failure != nil:
		now += fmt.Sprintf("; failed on %s: %s", b.Failure.Host, b.Failure.Error)
	}
	if b.Overdue {
		now = "overdue; " + now
	}
	return []string{b.Guest, plan, last, where, size, now}
}

// zoneOr returns the time zone of a schedule: the value of --zone, or else the local zone.
func zoneOr(given string) (string, error) {
	if zone := cmp.Or(given, alert.LocalZone()); zone != "" {
		return zone, nil
	}
	return "", usagef("specify --zone, e.g. Europe/Berlin: the local time zone has no name")
}
