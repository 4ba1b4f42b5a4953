package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/pollux-ha/pollux/cluster/backup/restorepoint"
	"github.com/pollux-ha/pollux/console"
	"github.com/pollux-ha/pollux/internal/textfmt"
)

// restoreOptions holds the flags that restore, revert and clone share.
type restoreOptions struct {
	console.RestoreRequest
	jobWaitFlags
	yes bool
}

// jobWaitFlags sets how long a command waits for a console.DiskJob.
type jobWaitFlags struct {
	wait   time.Duration
	noWait bool
}

func (w *jobWaitFlags) flags(cmd *cobra.Command, dryRun *bool) {
	dryRunFlag(cmd.Flags(), dryRun)
	cmd.Flags().DurationVar(&w.wait, "wait", 24*time.Hour, "how long to wait for the result; the job continues after a timeout or interruption")
	cmd.Flags().BoolVar(&w.noWait, "no-wait", false, "return without waiting for the result (asynchronous)")
}

func (r *restoreOptions) flags(cmd *cobra.Command, makes, replaces bool) {
	f := cmd.Flags()
	f.StringVar(&r.Host, "host", "", "host that performs the operation, if several have the disks")
	f.BoolVar(&r.Isolated, "isolated", false, "disconnect the guest's NICs")
	f.BoolVar(&r.Start, "start", false, "start the guest afterwards")
	if makes {
		f.BoolVar(&r.Connected, "connected", false, "leave a new guest's NICs connected although the original runs or is meant to")
		f.StringVar(&r.Storage, "storage", "", "storage for all disks of a new guest (default: that of the original disks)")
		f.StringSliceVar(&r.Hosts, "hosts", nil, "hosts of a new guest (default: the original's hosts, or the same number of others)")
		f.StringVar(&r.Bridge, "bridge", "", "bridge for all NICs of a new guest, which keep their VLANs unless you write BRIDGE/VLAN or BRIDGE/none (default: the original's bridges)")
	}
	if replaces {
		f.BoolVar(&r.yes, "yes", false, "do not prompt before replacing the guest's current disks")
		f.BoolVar(&r.NoUndo, "no-undo", false, "discard the replaced disks instead of keeping an undo point; refused under a hold")
	}
	r.jobWaitFlags.flags(cmd, &r.DryRun)
}

func (p *app) guestRestoreCommand() *cobra.Command {
	var r restoreOptions
	var at string
	cmd := &cobra.Command{
		Use:   "restore NAME [POINT]",
		Short: "Restore a guest from a backup, snapshot or site copy",
		Long: `Replaces the disks and firmware variables of a stopped guest with those of a restore point. Select the point by its ID
from "pollux guest restore-points", with --at, or with --from. If it cannot be restored, the command fails and names the
next older point. The replaced disks are kept for a day as an undo point.

If guest NAME does not exist, it is recreated from the backup with its original UUID, MAC addresses and settings. With
--as, a new guest with its own identity, and without tags or schedules, is created alongside the original.`,
		Args:              cobra.RangeArgs(1, 2),
		ValidArgsFunction: p.completeGuests,
		RunE: func(cmd *cobra.Command, args []string) error {
			if len(args) == 2 {
				r.Point = args[1]
			}
			if cmd.Flags().Changed("at") {
				var err error
				if r.At, err = restorepoint.ParseTime(at, time.Local); err != nil {
					return usagef("--at: %v", err)
				}
			}
			if r.Directory == "" && r.Point == "" && at == "" {
				return usagef("specify a restore point from `pollux guest restore-points %s`, a time with --at, or a directory with --from", textfmt.Shell(args[0]))
			}
			if cmd.Flags().Changed("backup") && r.Backup < 1 {
				return usagef("--backup %d: backup numbers start at 1", r.Backup)
			}
			if cmd.Flags().Changed("as") && r.As == "" {
				return usagef("--as requires the name of the new guest")
			}
			if r.Directory != "" {
				r.Directory = filepath.Clean(r.Directory) // shell completion appends a slash
			}
			return p.restore(cmd, args[0], &r, p.client().Restore)
		},
	}
	cmd.Flags().StringVar(&r.Directory, "from", "", "directory of a backup chain or backup plan on a host, or s3:NAME/PREFIX")
	cmd.Flags().StringVar(&at, "at", "", "restore the newest point up to this time, e.g. \"2026-12-24 18:30\"")
	cmd.Flags().BoolVar(&r.OtherGuest, "other-guest", false, "allow a backup of a different guest with the same name")
	cmd.Flags().BoolVar(&r.DisksOnly, "disks-only", false, "do not restore a snapshot's memory")
	cmd.Flags().IntVar(&r.Backup, "backup", 0, "backup number, as in its file names (default: the newest)")
	cmd.Flags().StringVar(&r.As, "as", "", "restore to a new guest with this name and leave the original unchanged")
	salvageFlag(cmd, &r.Salvage)
	r.flags(cmd, true, true)
	return p.withOutput(cmd)
}

func (p *app) guestCloneCommand() *cobra.Command {
	var r restoreOptions
	cmd := &cobra.Command{
		Use:   "clone NAME NEWNAME",
		Short: "Clone a guest or template",
		Long: `Creates a new guest with the same hardware and a point-in-time copy of the disks. The original may be running or
stopped. The clone gets a new UUID, MAC addresses and VM generation ID. It keeps the original's host name and static IP
addresses, so it is disconnected if the original is in service on one of its networks.`,
		Args:              cobra.ExactArgs(2),
		ValidArgsFunction: p.completeGuests,
		RunE: func(cmd *cobra.Command, args []string) error {
			r.As = args[1]
			return p.restore(cmd, args[0], &r, p.client().Clone)
		},
	}
	cmd.Flags().StringVar(&r.Snapshot, "snapshot", "", "clone from this snapshot")
	r.flags(cmd, true, false)
	return p.withOutput(cmd)
}

func (p *app) guestCancelCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:               "cancel NAME",
		Short:             "Cancel a running restore, revert, clone, snapshot or disk move",
		Long:              "Aborts the job and discards its partial results. NAME is the guest that would receive the disks or the snapshot.",
		Args:              cobra.ExactArgs(1),
		ValidArgsFunction: p.completeGuests,
		RunE: func(cmd *cobra.Command, args []string) error {
			j, err := p.client().Cancel(cmd.Context(), args[0], console.CancelRequest{Operator: operator(), DryRun: isDryRun(cmd)})
			if err != nil || isDryRun(cmd) {
				return p.wouldDo(cmd, j, err, "guest "+args[0]+": cancel its disk job")
			}
			return p.write(cmd.OutOrStdout(), j, func(w io.Writer) { fmt.Fprintf(w, "guest %s: %s on %s cancelled\n", j.Guest, j.Kind, j.Host) })
		},
	}
	return p.withOutput(withDryRun(cmd))
}

type restoreCall func(context.Context, string, console.RestoreRequest) (*console.DiskJobBegun, error)

// runRestore previews the operation with a dry run, prompts for confirmation if data would be lost, runs it and waits
// for it. what describes the disks that the guest gets.
func (p *app) runRestore(cmd *cobra.Command, name string, r *restoreOptions, send restoreCall) (b *console.DiskJobBegun, what string, err error) {
	q := r.RestoreRequest
	q.Operator, q.DryRun = operator(), true
	if b, err = send(cmd.Context(), name, q); err != nil {
		return nil, "", err
	}
	warn(cmd, b.Warnings)
	what = r.describe(name, b)
	if !r.DryRun {
		if len(b.GivenUp) > 0 {
			if q.Confirm, err = confirm(cmd, r.yes, "guest", name, fmt.Sprintf("%s gets %s: %s", name, what, strings.Join(slices.Concat(b.GivenUp, b.Notes), "; "))); err != nil {
				return nil, "", err
			}
		}
		// Pin the restore point that was confirmed, in case another backup has been made since.
		q.DryRun, q.Host, q.At, q.Point, q.Backup = false, b.Host, time.Time{}, b.Point, 0
		if b.Point == "" {
			q.Backup = b.Backup
		}
		shown := b.Warnings
		if b, err = send(cmd.Context(), name, q); err != nil {
			return nil, "", err
		}
		warn(cmd, slices.DeleteFunc(slices.Clone(b.Warnings), func(w string) bool { return slices.Contains(shown, w) }))
		if err := p.awaitJob(cmd, r.jobWaitFlags, b); err != nil {
			return nil, "", err
		}
	}
	return b, what, nil
}

// restore is runRestore, and prints the result.
func (p *app) restore(cmd *cobra.Command, name string, r *restoreOptions, send restoreCall) error {
	b, what, err := p.runRestore(cmd, name, r, send)
	if err != nil {
		return err
	}
	return p.write(cmd.OutOrStdout(), b, func(w io.Writer) {
		verb := "has"
		if r.DryRun || r.noWait {
			verb = "gets"
		}
		if b.New {
			verb = "is new and " + verb
		}
		fmt.Fprintf(w, "%sguest %s %s %s\n", dryRunPrefix(r.DryRun), b.Guest, verb, textfmt.Text(what))
		for _, note := range b.Notes {
			fmt.Fprintln(w, note)
		}
		showLost(w, b.Lost)
		if r.DryRun {
			fmt.Fprintln(w, strings.Join(append(b.GivenUp, describeSpaceNeeded(b)), "\n"))
			return
		}
		if b.FullCopyReason != "" {
			fmt.Fprintln(w, "it is a full copy, because", textfmt.Text(b.FullCopyReason))
		}
		if b.Isolated {
			fmt.Fprintf(w, "its NICs are disconnected: connect the first with `pollux guest set %s --cable 0=plugged`\n", textfmt.Shell(b.Guest))
		}
		if r.Start {
			fmt.Fprintf(w, "it is starting on %s: check its protection with `pollux guest show %s`\n", b.Host, textfmt.Shell(b.Guest))
		} else {
			fmt.Fprintf(w, "start it with `pollux guest start %s`\n", textfmt.Shell(b.Guest))
		}
	})
}

func dryRunPrefix(dryRun bool) string {
	if dryRun {
		return "dry run: "
	}
	return ""
}

// describeSpaceNeeded describes how much disk space a job needs.
func describeSpaceNeeded(b *console.DiskJobBegun) string {
	text := fmt.Sprintf("it needs about %s on %s, which has %s free", bytesText(b.NeedsBytes), b.Host, bytesText(b.FreeBytes))
	if b.Reflink {
		return text + "; the disks are reflinked, and need more space as they are overwritten"
	}
	if b.FullCopyReason != "" {
		text += "; it is a full copy, because " + textfmt.Text(b.FullCopyReason)
	}
	return text
}

// describe describes the disks that the guest gets.
func (r *restoreOptions) describe(name string, b *console.DiskJobBegun) string {
	when := b.Time.Local().Format(time.DateTime + " MST")
	directory, snapshot := cmp.Or(b.Directory, r.Directory), cmp.Or(b.Snapshot, r.Snapshot)
	switch {
	case directory != "":
		return fmt.Sprintf("the disks of backup %d in %s:%s, created at %s", b.Backup, b.Host, directory, when)
	case b.Memory:
		return fmt.Sprintf("the disks and memory of snapshot %s on %s, created at %s", snapshot, b.Host, when)
	case snapshot != "":
		return fmt.Sprintf("the disks of snapshot %s on %s, created at %s", snapshot, b.Host, when)
	}
	return fmt.Sprintf("a copy of the disks of %s on %s", name, b.Host)
}

// awaitJob waits for a job to end, and shows its progress on a terminal.
func (p *app) awaitJob(cmd *cobra.Command, w jobWaitFlags, b *console.DiskJobBegun) error {
	if w.noWait {
		return nil
	}
	ctx, cancel := context.WithTimeout(cmd.Context(), w.wait)
	defer cancel()
	shown := newProgress(io.Discard)
	if terminalSize(cmd.ErrOrStderr()) != nil {
		shown = newProgress(cmd.ErrOrStderr())
	}
	defer shown.end()
	step := ""
	for lastStatus := time.Now(); ; {
		all, err := p.client().DiskJobs(ctx)
		switch i := slices.IndexFunc(all, func(j console.DiskJob) bool { return j.ID == b.ID }); {
		case i >= 0 && all[i].Error != "":
			return errors.New(all[i].Error)
		case i >= 0 && all[i].Done:
			b.Lost = all[i].LostRanges()
			return nil
		case i >= 0:
			lastStatus, step = time.Now(), " (it "+all[i].Step+")"
			shown.update(all[i].Bytes, all[i].OfBytes)
		case exitCode(err) == exitForbidden:
			return err
		case time.Since(lastStatus) > backupStatusTimeout:
			return errors.Join(fmt.Errorf("no job status from %s for %v. If its daemon exited before copying finished, nothing was changed: run the command again. See `pollux events --guest %s`",
				b.Host, backupStatusTimeout, textfmt.Shell(b.Guest)), err)
		}
		select {
		case <-ctx.Done():
			return &exitError{exitTimeout, fmt.Errorf("the job is still running%s: check it with `pollux guest show %[2]s`, or stop it with `pollux guest cancel %[2]s`", step, textfmt.Shell(b.Guest))}
		case <-time.After(backupPollInterval):
		}
	}
}

// showDiskJobs prints a guest's running and recently failed jobs.
func showDiskJobs(w io.Writer, jobs []console.DiskJob) {
	for _, j := range jobs {
		switch {
		case j.Error != "":
			fmt.Fprintf(w, "%s for %s on %s failed: %s\n", j.Kind, j.Guest, j.Host, j.Error)
		case !j.Done:
			fmt.Fprintf(w, "a %s for %s on %s %s (%d%%)\n", j.Kind, j.Guest, j.Host, j.Step, j.Percent())
		}
		showLost(w, j.LostRanges())
	}
}

func salvageFlag(cmd *cobra.Command, salvage *bool) {
	cmd.Flags().BoolVar(salvage, "salvage", false, "replace damaged blocks of the restore point with zeros, and list them")
}

func showLost(w io.Writer, lost []console.LostRange) {
	for _, r := range lost {
		fmt.Fprintln(w, "damaged:", r)
	}
}
