package main

import (
	"cmp"
	"fmt"
	"io"
	"slices"
	"strconv"
	"strings"

	"github.com/spf13/cobra"

	"github.com/pollux-ha/pollux/cluster/raftstate"
	"github.com/pollux-ha/pollux/console"
)

func (p *app) storageCommand() *cobra.Command {
	var byGuest, unowned, deleted bool
	cmd := &cobra.Command{
		Use: "storage", Short: "List each host's storage, and what uses it", ValidArgs: []string{"list"},
		Args: cobra.MatchAll(cobra.MaximumNArgs(1), cobra.OnlyValidArgs),
		Long: `PROVISIONED is the size that the thin disks can grow to, and DISKS what they have allocated. Imports, uploads,
snapshots, restores and disk moves leave the RESERVE free for running guests. With very many snapshots, the list of
unowned volumes can be up to an hour old.`,
		RunE: func(cmd *cobra.Command, _ []string) error {
			all, err := p.client().Storage(cmd.Context())
			show := showStorage
			if byGuest {
				show = showStorageByGuest
			} else if unowned {
				show = showUnowned
			} else if deleted {
				show = showDeleted
			}
			for _, s := range all {
				warn(cmd, s.Warnings())
			}
			return p.respond(cmd, all, err, func(w io.Writer) { show(w, all) })
		},
	}
	cmd.Flags().BoolVar(&byGuest, "guests", false, "list the guests on each storage, largest first")
	cmd.Flags().BoolVar(&unowned, "unowned", false, "list the volumes that no guest or snapshot owns, largest first")
	cmd.Flags().BoolVar(&deleted, "deleted", false, "list what deleted guests have left, largest first")
	cmd.MarkFlagsMutuallyExclusive("guests", "unowned", "deleted")
	cmd.AddCommand(p.storagePurgeCommand(), p.storagePurgeDeletedCommand(), p.storageForgetCommand())
	return p.withOutput(cmd)
}

func showStorage(w io.Writer, all console.StorageList) {
	rows := [][]string{{"HOST", "STORAGE", "SIZE", "FREE", "RESERVE", "PROVISIONED", "DISKS", "SNAPSHOTS", "IMAGES", "OTHER", "PATH"}}
	for _, s := range all {
		row := []string{s.Host, s.Name}
		for _, n := range []uint64{s.TotalBytes, s.FreeBytes, s.ReserveBytes, s.ProvisionedBytes, s.DiskBytes, s.SnapshotBytes, s.ImageBytes, s.OtherBytes} {
			size := "-"
			if s.Problem == "" {
				size = bytesText(n)
			}
			row = append(row, size)
		}
		rows = append(rows, append(row, cmp.Or(s.Path, "-")))
	}
	table(w, rows)
}

func showStorageByGuest(w io.Writer, all console.StorageList) {
	rows := [][]string{{"HOST", "STORAGE", "GUEST", "PROVISIONED", "DISKS", "SNAPSHOTS"}}
	for _, s := range all {
		for _, g := range s.Guests {
			rows = append(rows, []string{s.Host, s.Name, g.Guest, bytesText(g.ProvisionedBytes), bytesText(g.DiskBytes), bytesText(g.SnapshotBytes)})
		}
	}
	table(w, rows)
}

func (p *app) guestMoveDiskCommand() *cobra.Command {
	var r console.MoveDiskRequest
	var wait jobWaitFlags
	cmd := &cobra.Command{
		Use: "move-disk NAME DISK STORAGE", Short: "Move a stopped guest's disk to another storage", Args: cobra.ExactArgs(3),
		Long: `DISK is the disk's number, from 0. STORAGE is a name from "pollux storage", where "default" is the state directory.
Each host of the guest copies its own file, and deletes the old one once all have finished.`,
		ValidArgsFunction: p.completeGuests,
		RunE: func(cmd *cobra.Command, args []string) (err error) {
			if r.Disk, err = strconv.Atoi(strings.TrimPrefix(args[1], "disk")); err != nil || r.Disk < 0 {
				return usagef("%q is not a disk number: the first disk is 0", args[1])
			}
			r.Storage, r.Operator = args[2], operator()
			b, err := p.client().MoveDisk(cmd.Context(), args[0], r)
			if err != nil {
				return err
			}
			if warn(cmd, b.Warnings); !r.DryRun {
				err = p.awaitJob(cmd, wait, b)
			}
			return p.respond(cmd, b, err, func(w io.Writer) {
				verb := "is on"
				if r.DryRun || wait.noWait {
					verb = "moves to"
				}
				fmt.Fprintf(w, "%sdisk %d of guest %s %s storage %s\n", dryRunPrefix(r.DryRun), r.Disk, b.Guest, verb, r.Storage)
				for _, note := range b.Notes {
					fmt.Fprintln(w, note)
				}
				if r.DryRun && b.NeedsBytes > 0 {
					fmt.Fprintln(w, describeSpaceNeeded(b))
				}
			})
		},
	}
	wait.flags(cmd, &r.DryRun)
	return p.withOutput(cmd)
}

// warnOfThinDisks prints a warning for each of hosts whose state directory is overcommitted.
func (p *app) warnOfThinDisks(cmd *cobra.Command, hosts []string) {
	all, _ := p.client().Storage(cmd.Context()) // an older daemon lacks the route
	for _, s := range all {
		if s.Name == raftstate.DefaultStorage && s.Overcommitted() && slices.Contains(hosts, s.Host) {
			warn(cmd, s.Warnings())
		}
	}
}
