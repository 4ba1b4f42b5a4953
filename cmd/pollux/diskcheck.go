package main

import (
	"fmt"
	"io"
	"os"
	"time"

	"github.com/spf13/cobra"

	"github.com/pollux-ha/pollux/cluster/backup/backupstore"
	"github.com/pollux-ha/pollux/cluster/backup/snapshotstore"
	"github.com/pollux-ha/pollux/storage/encryption"
)

// diskCheckResult is the output of `pollux disk check`.
type diskCheckResult struct {
	Images []backupstore.Checked `json:"images"`
}

func (p *app) diskCheckCommand() *cobra.Command {
	var keys encryption.Keys
	return p.withKeys(p.withOutput(&cobra.Command{
		Use:   "check PATH",
		Short: "Verify backups against their checksums",
		Long: `Reads backups created by "pollux guest backup --to" and compares all data with the checksums recorded at backup time.
PATH is a backup directory, or one image, which is verified with the images it depends on. The command fails if any
image cannot be restored.`,
		Args: cobra.ExactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			progress := newProgress(cmd.ErrOrStderr())
			var report func(done, total int64)
			if isTerminal(os.Stderr) {
				report = progress.update
			}
			images, err := snapshotstore.CheckReflink(cmd.Context(), args[0], report)
			if images == nil && err == nil {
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
	}), &keys)
}
