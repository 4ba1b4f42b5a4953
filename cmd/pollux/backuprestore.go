package main

import (
	"errors"
	"fmt"
	"io"
	"path/filepath"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"github.com/pollux-ha/pollux/cluster/backup/backupplan"
	"github.com/pollux-ha/pollux/cluster/backup/restorepoint"
	"github.com/pollux-ha/pollux/console"
	"github.com/pollux-ha/pollux/internal/textfmt"
)

// restoredGuest is a row of `pollux backup restore`.
type restoredGuest struct {
	Guest string `json:"guest"`
	// Restored is the job. Otherwise Skipped or Error says why there is none.
	Restored *console.DiskJobBegun `json:"restored,omitempty"`
	Skipped  string                `json:"skipped,omitempty"`
	Error    string                `json:"error,omitempty"`
}

func (p *app) backupRestoreCommand() *cobra.Command {
	var r restoreOptions
	var at string
	var all bool
	cmd := &cobra.Command{
		Use:   "restore [NAME...] --from DIRECTORY",
		Short: "Restore many guests, or all of a lost cluster",
		Long: `Restores guests from their latest backups in DIRECTORY, one after the other, and continues after a failure. The named
guests come first, in the order given. With --all the others follow, those with the strictest availability objective
and then the smallest first. Every guest is preceded by those that it starts after.

--all skips unnamed guests that exist, so the command can be repeated. With --start, each guest starts as soon as it is
restored, unless an operator had stopped it. The exit code is 1 if any restore has failed.`,
		RunE: func(cmd *cobra.Command, args []string) (err error) {
			if r.Directory == "" || len(args) == 0 && !all {
				return usagef("specify --from DIRECTORY, and guest names or --all; to restore one guest from a restore point, use `pollux guest restore`")
			}
			if r.Directory = filepath.Clean(r.Directory); cmd.Flags().Changed("at") {
				if r.At, err = restorepoint.ParseTime(at, time.Local); err != nil {
					return usagef("--at: %v", err)
				}
			}
			return p.restoreMany(cmd, r, args, all)
		},
	}
	f := cmd.Flags()
	f.StringVar(&r.Directory, "from", "", "directory of the backups on the hosts, or s3:NAME/PREFIX")
	f.BoolVar(&all, "all", false, "restore every guest that has backups there")
	f.StringVar(&at, "at", "", "restore the newest backups up to this time, e.g. \"2026-12-24 18:30\"")
	f.BoolVar(&r.Start, "start", false, "start each guest once it is restored")
	f.BoolVar(&r.Isolated, "isolated", false, "disconnect the guests' NICs")
	f.StringVar(&r.Bridge, "bridge", "", "bridge for all NICs of recreated guests (default: their original bridges)")
	f.StringVar(&r.Storage, "storage", "", "storage for all disks of recreated guests (default: that of the original disks)")
	f.BoolVar(&r.yes, "yes", false, "do not prompt before replacing the disks of named guests that exist")
	f.DurationVar(&r.wait, "wait", 24*time.Hour, "how long to wait for each guest")
	dryRunFlag(f, &r.DryRun)
	return p.withOutput(cmd)
}

func (p *app) restoreMany(cmd *cobra.Command, r restoreOptions, named []string, all bool) error {
	stored, err := p.client().StoredGuests(cmd.Context(), r.Directory)
	if err != nil {
		return err
	}
	warn(cmd, stored.Warnings)
	for _, name := range named {
		if !slices.ContainsFunc(stored.Guests, func(g console.StoredGuest) bool { return g.Name == name }) {
			return fmt.Errorf("there is no backup of %s in %s; nothing was restored", textfmt.Shell(name), textfmt.Shell(r.Directory))
		}
	}
	guests := slices.DeleteFunc(stored.Guests, func(g console.StoredGuest) bool { return !all && !slices.Contains(named, g.Name) })
	if len(guests) == 0 {
		return fmt.Errorf("there are no backups in %s", textfmt.Shell(r.Directory))
	}
	existing, err := p.client().Guests(cmd.Context())
	if err != nil {
		return err
	}
	var results []restoredGuest
	failed := 0
	for i, g := range backupplan.RestoreOrder(guests, named) {
		result, options := restoredGuest{Guest: g.Name}, r
		if options.Start = r.Start && !g.Stopped; !slices.Contains(named, g.Name) && slices.ContainsFunc(existing, func(e console.Guest) bool { return e.Name == g.Name }) {
			result.Skipped = "it exists"
		} else if err := cmd.Context().Err(); err != nil {
			return errors.Join(err, errors.New("run the command again to restore the remaining guests"))
		} else {
			if !r.DryRun {
				fmt.Fprintf(cmd.ErrOrStderr(), "restoring %s (%d of %d)\n", textfmt.Text(g.Name), i+1, len(guests))
			}
			if result.Restored, _, err = p.runRestore(cmd, g.Name, &options, p.client().Restore); err != nil {
				result.Error = err.Error()
				failed++
				warn(cmd, []string{g.Name + ": " + result.Error})
			}
		}
		results = append(results, result)
	}
	if err := p.write(cmd.OutOrStdout(), &results, func(w io.Writer) { showRestored(w, results, r.DryRun) }); err != nil || failed == 0 {
		return err
	}
	return fmt.Errorf("%d of %d guests were not restored", failed, len(results))
}

func showRestored(w io.Writer, results []restoredGuest, dryRun bool) {
	rows := [][]string{{"GUEST", "BACKUP", "HOST", "RESULT"}}
	for _, r := range results {
		switch b := r.Restored; {
		case b != nil && dryRun:
			rows = append(rows, []string{r.Guest, minuteText(b.Time), b.Host, "would be restored"})
		case b != nil:
			rows = append(rows, []string{r.Guest, minuteText(b.Time), b.Host, "restored"})
		case r.Skipped != "":
			rows = append(rows, []string{r.Guest, "-", "-", "skipped: " + r.Skipped})
		default:
			rows = append(rows, []string{r.Guest, "-", "-", "failed: " + r.Error})
		}
	}
	table(w, rows)
}
