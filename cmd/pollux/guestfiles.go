package main

import (
	"errors"
	"fmt"
	"io"
	"os"
	"time"

	"github.com/spf13/cobra"

	"github.com/pollux-ha/pollux/cluster/backup/exports"
	"github.com/pollux-ha/pollux/cluster/hostinfo"
	"github.com/pollux-ha/pollux/console"
	"github.com/pollux-ha/pollux/internal/textfmt"
	"github.com/pollux-ha/pollux/tools/filerestore"
	"github.com/pollux-ha/pollux/tools/nbdexport"
)

func (p *app) guestFilesCommand() *cobra.Command {
	cmd := commandGroup("files", "List and copy single files of a restore point", `POINT is an ID from "pollux guest restore-points". The host that stores it needs libguestfs (package guestfish).
Only administrators can read files, and each access is logged.`)
	cmd.AddCommand(p.guestFilesListCommand(), p.guestFilesCopyCommand())
	return cmd
}

func (p *app) guestFilesListCommand() *cobra.Command {
	return p.withOutput(withDryRun(&cobra.Command{
		Use:   "list NAME POINT [PATH]",
		Short: "List the file systems or a folder of a restore point",
		Long: `Without PATH, lists the file systems. Each path begins with one of them, and is case-sensitive. Backslashes and
unprintable bytes in names are written as \xNN.`,
		Args:              cobra.RangeArgs(2, 3),
		ValidArgsFunction: p.completeGuests,
		RunE: func(cmd *cobra.Command, args []string) error {
			q := console.ListFilesRequest{Point: args[1], Path: append(args, "/")[2], Operator: operator(), DryRun: isDryRun(cmd)}
			all := console.FileListing{Files: []hostinfo.GuestFile{}}
			for more := true; more; {
				page, err := p.client().ListFiles(cmd.Context(), args[0], q)
				if err != nil || q.DryRun {
					return p.wouldDo(cmd, page, err, "guest "+args[0]+": list "+q.Path)
				}
				all.Files, q.After, more = append(all.Files, page.Files...), page.Next, page.Next != "" && page.Next != q.After
			}
			return p.write(cmd.OutOrStdout(), &all, func(w io.Writer) { table(w, fileRows(all.Files)) })
		},
	}))
}

func fileRows(files []hostinfo.GuestFile) [][]string {
	rows := [][]string{{"TYPE", "SIZE", "MODIFIED", "NAME", "DETAIL"}}
	for _, f := range files {
		size, modified := "-", "-"
		if f.Type == hostinfo.TypeFile || f.Type == hostinfo.TypeFileSystem {
			size = bytesText(uint64(f.SizeBytes))
		}
		if !f.Modified.IsZero() {
			modified = f.Modified.Local().Format(time.DateTime + " MST")
		}
		rows = append(rows, []string{string(f.Type), size, modified, f.Name, f.Detail})
	}
	return rows
}

func (p *app) guestFilesCopyCommand() *cobra.Command {
	return p.withOutput(withDryRun(&cobra.Command{
		Use:   "copy NAME POINT PATH DESTINATION",
		Short: "Recover a file or folder from a restore point",
		Long: `DESTINATION is a new name or an existing directory on this machine. Nothing is overwritten. The copy appears when it is
complete, and only you can open it. Owners, setuid bits and special files are not restored: to keep them, use "-",
which writes a tar archive to standard output.`,
		Args: cobra.ExactArgs(4),
		RunE: func(cmd *cobra.Command, args []string) error {
			err := p.copyFiles(cmd, args[0], console.ReadFilesRequest{Point: args[1], Path: args[2], Format: string(exports.Tar), Operator: operator(), DryRun: isDryRun(cmd)}, args[3])
			if errors.Is(err, io.ErrUnexpectedEOF) {
				return fmt.Errorf("the copy was interrupted (`pollux events --guest %s` has the reason): %w", textfmt.Shell(args[0]), err)
			}
			return err
		},
	}))
}

func (p *app) copyFiles(cmd *cobra.Command, guest string, q console.ReadFilesRequest, to string) (err error) {
	toStdout := to == "-"
	if toStdout && terminalSize(cmd.OutOrStdout()) != nil {
		return usagef("the archive is not written to a terminal: redirect standard output")
	} else if !toStdout {
		if to, err = filerestore.Destination(q.Path, to); err != nil {
			return err
		}
	}
	archive, err := p.client().ReadFiles(cmd.Context(), guest, q)
	if err != nil {
		return err
	}
	defer archive.Close()
	if q.DryRun {
		return p.wouldDo(cmd, &q, nil, "guest "+guest+": copy "+q.Path+" to "+to)
	}
	if toStdout {
		_, err = io.Copy(cmd.OutOrStdout(), archive)
		return err
	}
	c, err := filerestore.Extract(archive, to)
	warn(cmd, c.Warnings)
	return p.respond(cmd, &c, err, func(w io.Writer) {
		fmt.Fprintf(w, "%s: %s, %s\n", c.Path, textfmt.Count(c.Files, "file"), bytesText(uint64(c.Bytes)))
	})
}

func serveFilesCommand() *cobra.Command {
	return &cobra.Command{
		Use: exports.FilesCommand, Short: "Read the files of a restore point for the daemon", Hidden: true, Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			nbdexport.LowerPriority()
			// Do not inherit the daemon's score, which protects it from the OOM killer.
			_ = os.WriteFile("/proc/self/oom_score_adj", []byte("1000"), 0)
			return filerestore.Serve(cmd.Context(), os.Stdin, os.Stdout)
		},
	}
}
