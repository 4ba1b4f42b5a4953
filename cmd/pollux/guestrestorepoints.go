package main

import (
	"fmt"
	"io"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/pollux-ha/pollux/cluster/backup/restorepoint"
	"github.com/pollux-ha/pollux/console"
	"github.com/pollux-ha/pollux/storage/encryption"
)

func (p *app) guestRestorePointsCommand() *cobra.Command {
	var scan string
	cmd := &cobra.Command{
		Use:   "restore-points NAME",
		Short: "List a guest's backups, snapshots and site copies",
		Long: `Restore points are listed oldest first, including those on unreachable hosts. Each contains every write acknowledged
before its time. Restore one with "pollux guest restore NAME ID".

--scan first adds the backups in a directory, for example on a new cluster. The guest need not exist.`,
		Args:              cobra.ExactArgs(1),
		ValidArgsFunction: p.completeGuests,
		RunE: func(cmd *cobra.Command, args []string) (err error) {
			var list *console.RestorePoints
			if cmd.Flags().Changed("scan") {
				list, err = p.client().ScanBackups(cmd.Context(), args[0], console.ScanRequest{Directory: filepath.Clean(scan), Operator: operator(), DryRun: isDryRun(cmd)})
			} else {
				list, err = p.client().RestorePoints(cmd.Context(), args[0])
			}
			if err != nil {
				return err
			}
			warn(cmd, list.Warnings)
			if isDryRun(cmd) && cmd.Flags().Changed("scan") {
				return p.wouldDo(cmd, list, nil, "guest "+args[0]+": add the backups in "+scan+" to its restore points")
			}
			return p.write(cmd.OutOrStdout(), list, func(w io.Writer) { showRestorePoints(w, list.Points) })
		},
	}
	cmd.Flags().StringVar(&scan, "scan", "", "add the backups in this directory on the hosts to the list")
	return p.withOutput(withDryRun(cmd))
}

func showRestorePoints(w io.Writer, points []console.RestorePoint) {
	if len(points) == 0 {
		fmt.Fprintln(w, "no restore points; --scan DIRECTORY adds existing backups")
		return
	}
	when := func(t time.Time) string {
		if t.IsZero() {
			return "-"
		}
		return t.Local().Format(time.DateTime + " MST")
	}
	rows := [][]string{{"ID", "TIME", "KIND", "STATUS", "GUEST STATE", "SIZE", "VERIFIED", "LOCATION"}}
	for _, p := range points {
		kind := string(p.Kind)
		if p.Memory {
			kind += "+memory"
		}
		if p.Encrypted {
			kind += "+encrypted"
		}
		verified := when(p.Verified)
		if !p.Verified.IsZero() && p.Verified.Before(p.Time) {
			verified += " (its base)"
		}
		rows = append(rows, []string{p.ID, when(p.Time), kind, string(p.Status), p.GuestState, bytesText(uint64(p.Bytes)), verified, p.Location()})
	}
	if slices.ContainsFunc(points, func(p console.RestorePoint) bool { return p.Retention != nil }) {
		rows[0] = append(rows[0], "RETENTION")
		for i, p := range points {
			rows[i+1] = append(rows[i+1], strings.Join(p.Retention, ","))
		}
	}
	if slices.ContainsFunc(points, func(p console.RestorePoint) bool { return !p.LockedUntil.IsZero() }) {
		rows[0] = append(rows[0], "LOCKED UNTIL")
		for i, p := range points {
			rows[i+1] = append(rows[i+1], when(p.LockedUntil))
		}
	}
	table(w, rows)
	for _, p := range points {
		switch p.Status {
		case restorepoint.Damaged:
			fmt.Fprintf(w, "%s: %s\n", p.ID, p.Damage)
		case restorepoint.Unavailable:
			if p.Unreadable != "" {
				fmt.Fprintf(w, "%s: %s\n", p.ID, p.Unreadable)
			}
		case restorepoint.Locked:
			fmt.Fprintf(w, "%s: %v\n", p.ID, encryption.MissingKey(p.MissingKey))
		}
	}
}
