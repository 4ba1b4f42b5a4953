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

	"github.com/pollux-ha/pollux/cluster/ipc"
	"github.com/pollux-ha/pollux/cluster/operations/tasks"
	"github.com/pollux-ha/pollux/console"
	"github.com/pollux-ha/pollux/internal/names"
	"github.com/pollux-ha/pollux/internal/textfmt"
)

// A backup is polled every backupPollInterval. It may take hours, during which its host may report nothing for up to
// backupStatusTimeout because its daemon is restarting or busy.
var backupPollInterval, backupStatusTimeout = 250 * time.Millisecond, time.Minute

// backupResult has a backup's location and, for a backup in a chain, notes on the contents of its files.
type backupResult struct {
	console.BackupBegun
	Notes []string `json:"notes,omitempty"`
}

func (p *app) guestBackupCommand() *cobra.Command {
	var r console.BackupRequest
	var to string
	var wait time.Duration
	cmd := &cobra.Command{
		Use:   "backup NAME --to DIRECTORY",
		Short: "Create a full or incremental backup of a guest",
		Long: `Creates a point-in-time backup of all disks of a running or stopped guest. If the guest agent responds, it freezes the
file systems; otherwise the backup is crash-consistent. The backup runs on the replica's host if there is one. DIRECTORY
is an absolute path that must exist on that host.

The first backup in a directory is a full backup (NAME-disk0.1.index and so on), and later ones are incremental. Verify
them with "pollux disk check DIRECTORY". Without --to, "pollux guest backup NAME DIRECTORY" writes a full backup as raw
files (NAME-disk0.raw and so on).`,
		Args: func(cmd *cobra.Command, args []string) error {
			if series := cmd.Flags().Changed("to"); series && len(args) != 1 || !series && len(args) != 2 {
				return usagef("specify the guest name and --to DIRECTORY, or the name and a directory for raw files")
			}
			return nil
		},
		ValidArgsFunction: p.completeGuests,
		RunE: func(cmd *cobra.Command, args []string) error {
			ctx, cancel := context.WithTimeout(cmd.Context(), wait)
			defer cancel()
			name := args[0]
			r.Directory, r.Series, r.Operator = to, cmd.Flags().Changed("to"), operator()
			if !r.Series {
				r.Directory = args[1]
			}
			if filepath.IsAbs(r.Directory) || names.IsObjectPath(r.Directory) {
				r.Directory = filepath.Clean(r.Directory) // shell completion appends a slash
			}
			begun, err := p.client().Backup(ctx, name, r)
			if err != nil {
				return err
			}
			answer := backupResult{BackupBegun: *begun}
			if begun.Job != "" {
				if err := p.awaitJob(cmd, jobWaitFlags{wait: wait}, &console.DiskJobBegun{ID: begun.Job, Host: begun.Host, Guest: name}); err != nil {
					return err
				}
			} else if !r.DryRun {
				switch b, err := p.awaitBackup(ctx, name, begun, r.Directory); {
				case ctx.Err() != nil:
					return &exitError{exitTimeout, fmt.Errorf("the backup is still running: see `pollux guest status %s -o json`", textfmt.Shell(name))}
				case err != nil:
					return err
				case b.Error != "":
					return errors.New(b.Error)
				case b.Note != "":
					answer.Notes = strings.Split(b.Note, "\n")
				}
			}
			return p.write(cmd.OutOrStdout(), &answer, func(w io.Writer) {
				markDryRun(w, r.DryRun)
				fmt.Fprintf(w, "guest %s: backed up to %s:%s\n", name, begun.Host, r.Directory)
				for _, n := range answer.Notes {
					fmt.Fprintln(w, n)
				}
			})
		},
	}
	cmd.Flags().StringVar(&to, "to", "", "target directory, or s3:NAME/PREFIX")
	cmd.Flags().StringVar(&r.Host, "host", "", "host of the guest that reads its disk copy and writes the files")
	cmd.Flags().BoolVar(&r.NoFreeze, "no-freeze", false, "do not freeze (quiesce) the guest's file systems")
	cmd.Flags().BoolVar(&r.AllowUnencrypted, "allow-unencrypted", false, "back up with encryption off although earlier backups were encrypted")
	dryRunFlag(cmd.Flags(), &r.DryRun)
	cmd.Flags().DurationVar(&wait, "wait", 24*time.Hour, "how long to wait for the backup")
	return p.withOutput(cmd)
}

// awaitBackup waits for a backup that runs in a guest's process on a host.
func (p *app) awaitBackup(ctx context.Context, guest string, begun *console.BackupBegun, dir string) (*ipc.Backup, error) {
	host := begun.Host
	for lastStatus := time.Now(); ; {
		select {
		case <-ctx.Done():
			return nil, ctx.Err()
		case <-time.After(backupPollInterval):
		}
		g, err := p.client().Guest(ctx, guest)
		if err == nil {
			err = fmt.Errorf("%s reports no process for the guest", host)
			if i := slices.IndexFunc(g.Processes, func(p console.Process) bool { return p.Host == host && p.Status != nil }); i >= 0 {
				b := g.Processes[i].Status.BackupInto(dir)
				switch {
				case b == nil && p.findTask(ctx, guest, begun.Task).State == tasks.Done:
					return &ipc.Backup{Done: true}, nil
				case b == nil:
					return nil, fmt.Errorf("the guest's process on %s exited before the backup completed: run the command again", host)
				case b.Done:
					return b, nil
				}
				lastStatus = time.Now()
				continue
			}
		}
		if slices.Contains([]int{exitNoSuchGuest, exitForbidden}, exitCode(err)) {
			return nil, err
		}
		switch t := p.findTask(ctx, guest, begun.Task); t.State {
		case tasks.Done: // a replica move that waited for the backup ends the process at once
			return &ipc.Backup{Done: true}, nil
		case tasks.Failed:
			return &ipc.Backup{Done: true, Error: cmp.Or(t.Detail, err.Error())}, nil
		}
		if time.Since(lastStatus) > backupStatusTimeout {
			return nil, fmt.Errorf("no backup status from %s for %v: if the guest's process there has exited, run the command again: %w", host, backupStatusTimeout, err)
		}
	}
}

// findTask returns the zero Task if the task is unknown, as with a daemon of an earlier version.
func (p *app) findTask(ctx context.Context, guest, id string) console.Task {
	if id == "" {
		return console.Task{}
	}
	if all, err := p.client().Tasks(ctx, console.TasksQuery{Guest: guest}); err == nil {
		if i := slices.IndexFunc(all.Tasks, func(t console.Task) bool { return t.ID == id }); i >= 0 {
			return all.Tasks[i]
		}
	}
	return console.Task{}
}
