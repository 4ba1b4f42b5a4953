package main

import (
	"fmt"
	"io"
	"strings"

	"github.com/spf13/cobra"

	"github.com/pollux-ha/pollux/cluster/backup/restorepoint"
	"github.com/pollux-ha/pollux/cluster/hostinfo"
	"github.com/pollux-ha/pollux/console"
	"github.com/pollux-ha/pollux/internal/textfmt"
)

func showUnowned(w io.Writer, all console.StorageList) {
	var rows [][]string
	for _, s := range all {
		rows = append(rows, volumeRows(s.Host, s.Name, s.Unowned)...)
	}
	if len(rows) == 0 {
		fmt.Fprintln(w, "no unowned volumes")
		return
	}
	showVolumes(w, rows)
}

func showVolumes(w io.Writer, rows [][]string) {
	table(w, append([][]string{{"HOST", "STORAGE", "SIZE", "MODIFIED", "PATH"}}, rows...))
}

func volumeRows(host, storage string, u hostinfo.UnownedVolumes) (rows [][]string) {
	for _, v := range u.Volumes {
		rows = append(rows, []string{host, storage, bytesText(v.Bytes), restorepoint.FormatTime(v.Modified), v.Path})
		u.Bytes -= v.Bytes
	}
	if more := u.Count - len(u.Volumes); more > 0 {
		rows = append(rows, []string{host, storage, bytesText(u.Bytes), "-", fmt.Sprintf("and %d smaller ones", more)})
	}
	return rows
}

func (p *app) storagePurgeCommand() *cobra.Command {
	var yes bool
	cmd := withDryRun(&cobra.Command{
		Use: "purge HOST STORAGE [FILE...]", Short: "Delete volumes that no guest or snapshot owns", Args: cobra.MinimumNArgs(2),
		Long: `Permanently deletes the volumes that "pollux storage --unowned" lists for this storage, or only the named ones. It is
refused under a hold, for the files of a locked snapshot, in a directory that another host uses, and for what may
be the last copy of a guest that is not running.`,
		RunE: func(cmd *cobra.Command, args []string) error {
			host, r := args[0], console.PurgeStorageRequest{Storage: args[1], Files: args[2:], Operator: operator(), DryRun: true}
			c, err := p.client().PurgeStorage(cmd.Context(), host, r)
			if r.DryRun = isDryRun(cmd); err == nil && !r.DryRun && c.Count > 0 {
				danger := fmt.Sprintf("This permanently deletes %s of data of %s", textfmt.Size(c.Bytes), textfmt.Text(strings.Join(c.Guests, ", ")))
				// Name the volumes, so that none that becomes unowned during the prompt is deleted.
				if len(r.Files) == 0 && len(c.Volumes) == c.Count {
					for _, v := range c.Volumes {
						r.Files = append(r.Files, v.Path)
					}
				}
				if r.Confirm, err = confirm(cmd, yes, "host", host, danger); err == nil {
					c, err = p.client().PurgeStorage(cmd.Context(), host, r)
				}
			}
			return p.respond(cmd, c, err, func(w io.Writer) {
				if markDryRun(w, r.DryRun); c.Count == 0 {
					fmt.Fprintf(w, "storage %s on %s has no unowned volumes\n", textfmt.Text(c.Storage), textfmt.Text(c.Host))
					return
				}
				fmt.Fprintf(w, "%s freed by deleting:\n", textfmt.Size(c.Bytes))
				showVolumes(w, volumeRows(c.Host, c.Storage, c.UnownedVolumes))
			})
		},
	})
	cmd.Flags().BoolVar(&yes, "yes", false, "do not prompt for confirmation")
	return p.withOutput(cmd)
}

func (p *app) storageForgetCommand() *cobra.Command {
	var yes bool
	cmd := withDryRun(&cobra.Command{
		Use: "forget HOST STORAGE", Short: "Stop waiting for a storage that is gone for good", Args: cobra.ExactArgs(2),
		Long: `The host stops waiting for an unavailable storage. Its disk copies there count as lost, so their disks can be moved
or resynchronized, and its snapshots are listed as missing and can be deleted. No file on the storage is deleted.
The storage is used again as soon as a drive is mounted there.`,
		RunE: func(cmd *cobra.Command, args []string) error {
			host, r := args[0], console.ForgetStorageRequest{Storage: args[1], Operator: operator(), DryRun: true}
			c, err := p.client().ForgetStorage(cmd.Context(), host, r)
			if r.DryRun = isDryRun(cmd); err == nil && !r.DryRun {
				if r.Confirm, err = confirm(cmd, yes, "host", host, "This gives up storage "+textfmt.Text(c.Storage)+" on "+textfmt.Text(c.Host)+affected(c)); err == nil {
					c, err = p.client().ForgetStorage(cmd.Context(), host, r)
				}
			}
			return p.respond(cmd, c, err, func(w io.Writer) {
				markDryRun(w, r.DryRun)
				fmt.Fprintf(w, "storage %s on %s given up%s\n", textfmt.Text(c.Storage), textfmt.Text(c.Host), affected(c))
			})
		},
	})
	cmd.Flags().BoolVar(&yes, "yes", false, "do not prompt for confirmation")
	return p.withOutput(cmd)
}

func affected(c *console.StorageChange) string {
	if len(c.Guests) == 0 {
		return ""
	}
	return ", with disk copies or snapshots of " + textfmt.Text(strings.Join(c.Guests, ", "))
}

func showDeleted(w io.Writer, all console.StorageList) {
	rows := [][]string{{"HOST", "STORAGE", "GUEST", "SIZE", "FOLDER"}}
	for _, s := range all {
		for _, l := range s.Deleted {
			rows = append(rows, []string{s.Host, s.Name, l.Guest, bytesText(l.Bytes), l.Folder})
		}
	}
	if len(rows) == 1 {
		fmt.Fprintln(w, "no files of deleted guests")
		return
	}
	table(w, rows)
}

func (p *app) storagePurgeDeletedCommand() *cobra.Command {
	var yes bool
	cmd := withDryRun(&cobra.Command{
		Use: "purge-deleted HOST GUEST", Short: "Delete the disks and snapshots of a deleted guest", Args: cobra.ExactArgs(2),
		Long: `Permanently deletes what "pollux storage --deleted" lists for this guest, on all storage of the host. Backups are kept.
It is refused under a hold.`,
		RunE: func(cmd *cobra.Command, args []string) error {
			host, r := args[0], console.PurgeDeletedRequest{Guest: args[1], Operator: operator(), DryRun: true}
			c, err := p.client().PurgeDeleted(cmd.Context(), host, r)
			if r.DryRun = isDryRun(cmd); err == nil && !r.DryRun {
				danger := fmt.Sprintf("This permanently deletes %s of data of %s", textfmt.Size(c.Bytes), textfmt.Text(r.Guest))
				if r.Confirm, err = confirm(cmd, yes, "host", host, danger); err == nil {
					c, err = p.client().PurgeDeleted(cmd.Context(), host, r)
				}
			}
			return p.respond(cmd, c, err, func(w io.Writer) {
				markDryRun(w, r.DryRun)
				fmt.Fprintf(w, "%s freed on %s\n", textfmt.Size(c.Bytes), textfmt.Text(c.Host))
			})
		},
	})
	cmd.Flags().BoolVar(&yes, "yes", false, "do not prompt for confirmation")
	return p.withOutput(cmd)
}
