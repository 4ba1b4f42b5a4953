package main

import (
	"fmt"
	"io"
	"os"
	"path"
	"time"

	"github.com/spf13/cobra"

	"github.com/pollux-ha/pollux/cluster/backup/backupstore"
	"github.com/pollux-ha/pollux/cluster/backup/snapshotstore"
	"github.com/pollux-ha/pollux/cluster/config"
	"github.com/pollux-ha/pollux/internal/names"
	"github.com/pollux-ha/pollux/storage/encryption"
	"github.com/pollux-ha/pollux/storage/fsproxy"
)

// diskCheckResult is the output of `pollux disk check`.
type diskCheckResult struct {
	Images []backupstore.Checked `json:"images"`
}

func (p *app) diskCheckCommand() *cobra.Command {
	var keys encryption.Keys
	var bucket fsproxy.Dir
	return p.withKeys(withBucket(p.withOutput(&cobra.Command{
		Use:   "check PATH",
		Short: "Verify backups against their checksums",
		Long: `Reads backups created by "pollux guest backup --to" and compares all data with the checksums recorded at backup time.
PATH is a backup directory, a plan's directory, or one image, which is verified with the images it depends on. It may
be in object storage, as s3:NAME/PREFIX. The command fails if any image cannot be restored.`,
		Args: cobra.ExactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			progress := newProgress(cmd.ErrOrStderr())
			var report func(done, total int64)
			if isTerminal(os.Stderr) {
				report = progress.update
			}
			var images []backupstore.Checked
			var err error
			if bucket != nil {
				_, image := splitImage(args[0])
				images, err = backupstore.CheckIn(cmd.Context(), bucket, image, report, keys)
			} else if images, err = snapshotstore.CheckReflink(cmd.Context(), args[0], report); images == nil && err == nil {
				images, err = backupstore.Check(cmd.Context(), args[0], report, keys)
			}
			progress.end()
			if err != nil {
				return err
			}
			answer, bad := diskCheckResult{images}, 0
			rows := [][]string{{"IMAGE", "CREATED", "DISK", "READ", "STATE"}}
			if err := p.write(cmd.OutOrStdout(), &answer, func(w io.Writer) {
				for _, i := range answer.Images {
					state, made := "intact", i.Time.Local().Format(time.DateTime)
					if i.MissingKey != "" {
						state = "not checked: needs key " + i.MissingKey
					} else if i.Error != "" {
						state = i.Error
					}
					if i.Time.IsZero() {
						made = "-"
					}
					rows = append(rows, []string{i.File, made, bytesText(i.SizeBytes), bytesText(i.ReadBytes), state})
				}
				table(w, rows)
			}); err != nil {
				return err
			}
			var locked error
			for _, i := range images {
				if i.MissingKey != "" {
					locked = encryption.MissingKey(i.MissingKey)
				} else if i.Error != "" {
					bad++
				}
			}
			if bad > 0 {
				return fmt.Errorf("%d of %d images failed verification: take a new backup, and check the storage", bad, len(images))
			}
			return locked
		},
	}), &bucket), &keys)
}

// splitImage splits a location in object storage into a folder and the name of an image, if it ends with one.
func splitImage(location string) (folder, image string) {
	if location = path.Clean(location); backupstore.IsImageName(path.Base(location)) {
		return path.Dir(location), path.Base(location)
	}
	return location, ""
}

// withBucket adds --config. If the command's first argument is in object storage, it opens that folder.
func withBucket(cmd *cobra.Command, bucket *fsproxy.Dir) *cobra.Command {
	file, run := cmd.Flags().String("config", defaultConfig, "configuration file with the section [s3.NAME], for a backup in object storage"), cmd.RunE
	must(cmd.MarkFlagFilename("config", "toml"))
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		if !names.IsObjectPath(args[0]) {
			return run(cmd, args)
		}
		folder, image := splitImage(args[0])
		if image == "" && cmd.Name() != "check" {
			return usagef("%s is not the image of a backup: `pollux disk check` lists them", args[0])
		}
		buckets, err := config.LoadBuckets(*file)
		if err != nil {
			return err
		}
		if *bucket, err = (config.Config{S3: buckets}).OpenTarget(cmd.Context(), folder); err != nil {
			return err
		}
		defer (*bucket).Close()
		return run(cmd, args)
	}
	return cmd
}
