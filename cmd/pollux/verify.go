package main

import (
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"time"

	"github.com/spf13/cobra"

	"github.com/pollux-ha/pollux/audit"
	"github.com/pollux-ha/pollux/cluster/config"
)

// eventsVerifyCommand verifies a log's hash chain. It reads the file itself, because the daemon that writes the log
// must not be trusted to verify it.
func (p *app) eventsVerifyCommand() *cobra.Command {
	var trust trustOptions
	cmd := &cobra.Command{
		Use:   "verify [FILE|DIR]",
		Short: "Verify the integrity of an event log or archive",
		Long: `Verifies every line of an event log and its hash chain, including closed segments. The default is this host's log, ` + filepath.Join(config.DefaultStateDir, "events.jsonl") + `.
The exit code is 1 if the chain is broken, a segment is missing without a log-trim event, or a log-break event records
removed lines.

If FILE is an export, the command reports whether it is filtered and whether it was modified. For a directory from
"pollux events export", it verifies the signatures and cosignatures of all logs offline, and exits with code 1 if they
are not proven.`,
		Args: cobra.MaximumNArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			path := config.Config{StateDir: config.DefaultStateDir}.EventLog()
			if len(args) > 0 {
				path = args[0]
			}
			if info, err := os.Stat(path); err == nil && info.IsDir() {
				return p.verifyArchive(cmd, path, &trust)
			}
			if trust != (trustOptions{}) {
				return usagef("--keys, --for and --heads require an archive directory, and %s is not one", path)
			}
			if is, err := p.verifyExport(cmd, path); is {
				return err
			}
			progress := newLogProgress(cmd)
			s, err := audit.VerifyWithProgress(path, func(s audit.Summary) error { return progress.report("events verified", int64(s.Events), 0) })
			var broken *audit.Broken
			switch {
			case errors.As(err, &broken) && broken.Torn:
				return fmt.Errorf("%w\nThis is an incomplete line left by a crash; the daemon repairs it at its next start and logs the repair", err)
			case errors.As(err, &broken):
				return p.verifyUndescribed(cmd, path, fmt.Errorf("%w\nThe %d lines before it are intact. Preserve the file and compare it with a backup", err, s.Events))
			case err != nil:
				return err
			}
			return p.write(cmd.OutOrStdout(), s, func(w io.Writer) {
				fmt.Fprintf(w, "%s is intact: %d events", path, s.Events)
				if s.From > 1 {
					fmt.Fprintf(w, " (the log records that %d earlier events were deleted)", s.From-1)
				}
				if s.Events > 0 {
					fmt.Fprintf(w, " from %s to %s, last hash %s", s.First.Format(time.RFC3339), s.Last.Format(time.RFC3339), s.Head)
				}
				fmt.Fprintln(w)
			})
		},
	}
	trust.flags(cmd)
	return p.withOutput(cmd)
}
