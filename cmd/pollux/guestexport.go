package main

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"path/filepath"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"github.com/pollux-ha/pollux/cluster/backup/exports"
	"github.com/pollux-ha/pollux/console"
	"github.com/pollux-ha/pollux/internal/names"
	"github.com/pollux-ha/pollux/internal/textfmt"
	"github.com/pollux-ha/pollux/tools/nbdexport"
)

func (p *app) guestExportCommand() *cobra.Command {
	var o nbdexport.Options
	var buffer, timeout string
	var stop, salvage bool
	cmd := &cobra.Command{
		Use:   "export NAME [-- PROGRAM ARGUMENT...]",
		Short: "Export a guest's disks to backup software over NBD",
		Long: `Serves a read-only, point-in-time view of a protected guest's disks on Unix sockets. Run it as root on the replica's
host. The export lasts until PROGRAM exits or, without PROGRAM, until you interrupt the command. PROGRAM finds the
sockets (disk0.nbd and so on) in $POLLUX_EXPORT.

With --since or --sums, the disks are scanned first. Changed ranges are listed in disk0.changed and so on, and in the
block status context qemu:dirty-bitmap:changed. The exit code is 0 only if PROGRAM succeeded while the export was
active.

--point serves a backup, snapshot or site copy instead, decrypted, on a host that stores it. Reading a damaged block
ends the export, unless you pass --salvage.`,
		Args: func(cmd *cobra.Command, args []string) error {
			if len(args) == 0 || len(args) > 1 && cmd.ArgsLenAtDash() != 1 {
				return usagef("specify the guest name, and the backup program after --")
			}
			return nil
		},
		ValidArgsFunction: p.completeGuests,
		RunE: func(cmd *cobra.Command, args []string) (err error) {
			o.Guest, o.Program = args[0], args[1:]
			r := console.ExportRequest{Operator: operator(), DryRun: isDryRun(cmd)}
			switch {
			case stop && (len(o.Program) > 0 || slices.ContainsFunc([]string{"since", "sums", "room", "timeout", "point", "salvage"}, cmd.Flags().Changed)):
				return usagef("--stop cannot be combined with other export flags or a program")
			case stop:
				return p.stopExport(cmd, o.Guest)
			case o.Sums != "" && len(o.Program) == 0:
				return usagef("--sums is written only after a backup program succeeds: specify one after --")
			case o.Point == "" && (salvage || cmd.Flags().Changed("point")):
				return usagef("specify --point with an ID from `pollux guest restore-points %s`", textfmt.Shell(o.Guest))
			case o.Point != "" && cmd.Flags().Changed("room"):
				return usagef("a restore point needs no buffer: omit --room")
			case p.remote != nil && o.Point == "":
				return usagef("the sockets are on the replica's host: run this command there")
			}
			if r.RoomBytes, err = optionBytes("room", buffer); err != nil {
				return err
			}
			if r.TimeoutSeconds, err = optionSeconds("timeout", timeout); err != nil {
				return err
			}
			if _, err := exports.Limits(cmp.Or(r.RoomBytes, -1), r.TimeoutSeconds); cmp.Or(err, names.Guest(o.Guest)) != nil {
				return usagef("%w", cmp.Or(err, names.Guest(o.Guest)))
			}
			if o.Point != "" {
				return p.exportPoint(cmd, o, salvage, cmp.Or(time.Duration(r.TimeoutSeconds)*time.Second, exports.DefaultTime))
			}
			if r.DryRun {
				_, _, err := p.client().Export(cmd.Context(), o.Guest, r)
				return p.wouldDo(cmd, &r, err, "guest "+o.Guest+": export its disks")
			}
			return p.export(cmd, o, r)
		},
	}
	f := p.withKeys(cmd, &o.Keys).Flags()
	f.StringVar(&o.Point, "point", "", "ID of a restore point to export instead of the current disks")
	salvageFlag(cmd, &salvage)
	f.StringVar(&o.Since, "since", "", "base for changed block detection: the --sums file of an earlier export, or a backup image")
	f.StringVar(&o.Sums, "sums", "", "file for this export's checksums, replaced after the program succeeds")
	f.StringVar(&buffer, "room", fmt.Sprintf("%dG", exports.DefaultBuffer>>30), "buffer in host memory for data that the guest overwrites during the export; the rest spills to a file beside each disk")
	f.StringVar(&timeout, "timeout", fmt.Sprintf("%.0fh", exports.DefaultTime.Hours()), "time limit for the export")
	f.BoolVar(&stop, "stop", false, "stop the export of the current disks, from any member")
	return p.withOutput(withDryRun(cmd))
}

func (p *app) export(cmd *cobra.Command, o nbdexport.Options, r console.ExportRequest) (err error) {
	ctx := cmd.Context()
	// Fail before anything is created next to the daemon's socket.
	if _, err := p.client().Guest(ctx, o.Guest); err != nil {
		return err
	}
	e, err := p.prepareExport(cmd, &o, filepath.Join("export", o.Guest))
	if err != nil {
		return err
	}
	defer e.Close()
	conn, disks, err := p.client().Export(ctx, o.Guest, r)
	if err != nil {
		return err
	}
	defer conn.Close()
	defer context.AfterFunc(ctx, func() { conn.Close() })() // a replica may hang
	m, err := nbdexport.Open(conn, disks)
	if err != nil {
		return fmt.Errorf("the export did not start: %w", cmp.Or(context.Cause(ctx), err))
	}
	return p.serveExport(ctx, e, o, m)
}

// prepareExport places the export's sockets in dir, which is relative to the directory of the daemon's socket.
func (p *app) prepareExport(cmd *cobra.Command, o *nbdexport.Options, dir string) (_ *nbdexport.Export, err error) {
	o.Stdout, o.Stderr = unwatched(cmd.OutOrStdout()), unwatched(cmd.ErrOrStderr())
	if o.Dir, err = filepath.Abs(filepath.Join(filepath.Dir(p.socket), dir)); err != nil {
		return nil, err
	}
	return nbdexport.Prepare(*o)
}

func (p *app) serveExport(ctx context.Context, e *nbdexport.Export, o nbdexport.Options, m nbdexport.Snapshot) error {
	nbdexport.LowerPriority()
	p.notice.stop() // the streams belong to the backup program now
	out := o.Stdout
	if len(o.Program) > 0 {
		out = o.Stderr // standard output belongs to the backup program
	}
	return e.Serve(ctx, m, func(all []nbdexport.Served) {
		// The disks are served even if this cannot be written.
		_ = p.write(out, &all, func(w io.Writer) { table(w, exportRows(all)) })
	})
}

func exportRows(all []nbdexport.Served) [][]string {
	rows := [][]string{{"DISK", "SIZE", "CHANGED", "ADDRESS"}}
	for _, s := range all {
		changed := "-"
		if s.Changes != "" {
			changed = bytesText(uint64(s.ChangedBytes))
		}
		rows = append(rows, []string{s.Disk, bytesText(uint64(s.SizeBytes)), changed, "nbd+unix:///?socket=" + s.Socket})
	}
	return rows
}

func (p *app) stopExport(cmd *cobra.Command, guest string) error {
	x, err := p.client().StopExport(cmd.Context(), guest, console.BackupOrder{Operator: operator(), DryRun: isDryRun(cmd)})
	if err != nil || isDryRun(cmd) {
		return p.wouldDo(cmd, x, err, "guest "+guest+": stop the export")
	}
	return p.write(cmd.OutOrStdout(), x, func(w io.Writer) {
		fmt.Fprintf(w, "guest %s: stopping the export on %s\n", textfmt.Text(guest), textfmt.Text(x.Host))
	})
}

// exportDetails prints the line about an export in a guest's status.
func exportDetails(w io.Writer, x *console.Export) {
	if x != nil {
		fmt.Fprintf(w, "  disks as of %s are exported on %s until %s at the latest; %s overwritten since, at most %s kept in memory\n", x.Since.Local().Format(time.DateTime),
			textfmt.Text(x.Host), x.Until.Local().Format(time.DateTime), bytesText(uint64(x.KeptBytes)), bytesText(uint64(x.RoomBytes)))
	}
}
