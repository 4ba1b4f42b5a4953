package main

import (
	"fmt"
	"io"
	"os"
	"strings"

	"github.com/spf13/cobra"

	"github.com/pollux-ha/pollux/cluster/host/disks"
	"github.com/pollux-ha/pollux/tools/v2v/diskimage"
)

// diskCommand is "pollux disk", which works on disk files without a cluster.
func (p *app) diskCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "disk",
		Short: "Create, convert and inspect disk images",
		Long: `These commands work on local files and need no daemon. Pollux stores guest disks as raw files. It reads raw images,
fixed-size VHDs and gzip, xz, zstd or bzip2 compression natively. Other formats require qemu-img (package qemu-utils or
qemu-img).

  input formats   ` + strings.Join(diskimage.Readable(), ", ") + `
  output formats  ` + strings.Join(diskimage.Formats(), ", ") + `

An existing target is replaced only with --force, and a new one appears only when it is complete and durable. Disks in
use by a running VM are rejected. So are images that depend on other files, such as a backing file, except for Pollux
backups.`,
		Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error { return cmd.Help() },
	}
	cmd.AddCommand(p.diskImportCommand(), p.diskExportCommand(), p.diskCreateCommand(), p.diskResizeCommand(), p.diskInfoCommand(),
		p.diskCheckCommand())
	return cmd
}

// diskOptions holds the flags that several disk commands share.
type diskOptions struct {
	format string
	image  diskimage.Options
}

func (o *diskOptions) forceFlag(cmd *cobra.Command) {
	cmd.Flags().BoolVar(&o.image.Replace, "force", false, "overwrite the target if it exists")
}

// parse parses --format.
func (o *diskOptions) parse() (err error) {
	if o.image.Format, err = diskimage.ParseFormat(o.format); err != nil {
		return usagef("--format: %w", err)
	}
	return nil
}

// withProgress runs a long job, and shows its progress on a terminal.
func (o *diskOptions) withProgress(cmd *cobra.Command, job func() error) error {
	if isTerminal(os.Stderr) {
		p := newProgress(cmd.ErrOrStderr())
		defer p.end()
		o.image.Progress = p.update
	}
	return job()
}

// diskJob returns a command whose output describes a disk.
func (p *app) diskJob(use, short, long string, args int, do func(cmd *cobra.Command, args []string) (diskimage.Info, error)) *cobra.Command {
	return p.withOutput(&cobra.Command{
		Use:   use,
		Short: short,
		Long:  long,
		Args:  cobra.ExactArgs(args),
		RunE: func(cmd *cobra.Command, args []string) error {
			for _, path := range args {
				defer disks.Reserve(path)()
			}
			i, err := do(cmd, args)
			return p.respond(cmd, i, err, func(w io.Writer) {
				fmt.Fprintf(w, "%s: %s, %s (%d bytes), %s allocated\n", i.Path, i.Format, bytesText(i.SizeBytes), i.SizeBytes, bytesText(i.ActualBytes))
				for _, n := range i.Notes {
					fmt.Fprintln(w, "note:", n)
				}
				showLost(w, i.Lost)
			})
		},
	})
}

func (p *app) diskImportCommand() *cobra.Command {
	var o diskOptions
	var iso string
	cmd := p.diskJob("import IMAGE FILE", "Convert a disk image to a raw disk",
		`IMAGE is a disk image from another hypervisor, optionally compressed (gzip, xz, zstd, bzip2), or an OVA. FILE appears
only when it is complete. To resume an interrupted import, run the same command again. With --force, FILE can be a block
device at least as large as the disk. IMAGE can also be the index of a backup, in a directory or at s3:NAME/PREFIX.

The format is detected automatically. Use --format raw for the raw disk of an untrusted guest, which could have written
data that looks like another format.`, 2,
		func(cmd *cobra.Command, args []string) (diskimage.Info, error) {
			if err := o.parse(); err != nil {
				return diskimage.Info{}, err
			}
			if err := checkNotSuspended(args[1]); err != nil {
				return diskimage.Info{}, err
			}
			var i diskimage.Info
			err := o.withProgress(cmd, func() (err error) {
				if iso != "" {
					i, err = importWindows(cmd.Context(), iso, args[0], args[1], o.image)
				} else {
					i, err = diskimage.Import(cmd.Context(), args[0], args[1], o.image)
				}
				return err
			})
			return i, err
		})
	cmd.Flags().StringVar(&o.format, "format", "", "image format (default: detect)")
	cmd.Flags().IntVar(&o.image.Number, "number", 0, "number of the disk in an OVA, from 0")
	salvageFlag(cmd, &o.image.Salvage)
	virtioWinFlag(cmd.Flags(), &iso)
	o.forceFlag(cmd)
	return p.withKeys(withBucket(cmd, &o.image.Bucket), &o.image.Keys)
}

func (p *app) diskExportCommand() *cobra.Command {
	var o diskOptions
	cmd := p.diskJob("export FILE IMAGE", "Convert a raw disk to another image format", "", 2,
		func(cmd *cobra.Command, args []string) (diskimage.Info, error) {
			if err := o.parse(); err != nil {
				return diskimage.Info{}, err
			}
			if err := o.withProgress(cmd, func() error { return diskimage.Export(cmd.Context(), args[0], args[1], o.image) }); err != nil {
				return diskimage.Info{}, err
			}
			return diskimage.Identify(cmd.Context(), args[1], o.image.Format)
		})
	cmd.Flags().StringVar(&o.format, "format", string(diskimage.QCOW2), "image format: "+strings.Join(diskimage.Formats(), ", "))
	cmd.Flags().BoolVar(&o.image.Compress, "compress", false, "compress the image (qcow2, vmdk)")
	rawFlag(cmd, &o.image.Raw)
	o.forceFlag(cmd)
	return cmd
}

// rawFlag adds --raw, for a raw disk whose first bytes look like another format.
func rawFlag(cmd *cobra.Command, raw *bool) {
	cmd.Flags().BoolVar(raw, "raw", false, "treat FILE as a raw disk even if it looks like another format")
}

// diskSize parses a SIZE argument.
func diskSize(s string) (uint64, error) {
	size, err := parseBytes(s)
	if err != nil {
		return 0, usagef("%s: %w", s, err)
	}
	return size, nil
}

func (p *app) diskCreateCommand() *cobra.Command {
	var o diskOptions
	cmd := p.diskJob("create FILE SIZE", "Create an empty raw disk", "", 2,
		func(_ *cobra.Command, args []string) (diskimage.Info, error) {
			size, err := diskSize(args[1])
			if err != nil {
				return diskimage.Info{}, err
			}
			if err := checkNotSuspended(args[0]); err != nil {
				return diskimage.Info{}, err
			}
			return diskimage.Create(args[0], size, o.image.Replace)
		})
	o.forceFlag(cmd)
	return cmd
}

func (p *app) diskResizeCommand() *cobra.Command {
	var o diskimage.ResizeOptions
	cmd := p.diskJob("resize FILE SIZE", "Resize a raw disk file",
		`Use this only for disks that do not yet belong to a guest. A guest's disks must have the same size on all its hosts:
grow them with "pollux guest set".`, 2,
		func(_ *cobra.Command, args []string) (diskimage.Info, error) {
			size, err := diskSize(args[1])
			if err != nil {
				return diskimage.Info{}, err
			}
			if err := checkNotSuspended(args[0]); err != nil {
				return diskimage.Info{}, err
			}
			return diskimage.Resize(args[0], size, o)
		})
	cmd.Flags().BoolVar(&o.Shrink, "shrink", false, "allow shrinking, which discards the end of the disk")
	rawFlag(cmd, &o.Raw)
	return cmd
}

func (p *app) diskInfoCommand() *cobra.Command {
	var o diskOptions
	cmd := p.diskJob("info IMAGE", "Show the format and size of a disk image", "", 1,
		func(cmd *cobra.Command, args []string) (diskimage.Info, error) {
			if err := o.parse(); err != nil {
				return diskimage.Info{}, err
			}
			return diskimage.Inspect(cmd.Context(), args[0], o.image)
		})
	cmd.Flags().StringVar(&o.format, "format", "", "image format (default: detect)")
	return p.withKeys(withBucket(cmd, &o.image.Bucket), &o.image.Keys)
}
