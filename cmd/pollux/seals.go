package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/pollux-ha/pollux/audit/archive"
	"github.com/pollux-ha/pollux/audit/seal"
	"github.com/pollux-ha/pollux/console"
	"github.com/pollux-ha/pollux/internal/textfile"
	"github.com/pollux-ha/pollux/internal/textfmt"
	"github.com/pollux-ha/pollux/storage/durable"
)

// showSealKey prints a member's log signing key after it has created or joined a cluster.
func showSealKey(w io.Writer, key string) {
	if key != "" {
		fmt.Fprintf(w, "\nThis member signs its logs with the key below. Record the keys of all members and give them to your auditor:\n\n%s\n", key)
	}
}

func (p *app) eventsSealsCommand() *cobra.Command {
	return p.withOutput(&cobra.Command{
		Use:   "seals",
		Short: "List a member's sealed logs and their cosigners",
		Args:  cobra.NoArgs,
		RunE: withRequestTimeout(func(ctx context.Context, cmd *cobra.Command, _ []string) error {
			all, err := p.client().Seals(ctx)
			return p.respond(cmd, all, err, func(w io.Writer) {
				rows := [][]string{{"LOG", "STATE", "RECORDS", "SIZE", "COSIGNED", "BY", "LAST AT"}}
				for _, l := range all.Logs {
					state := map[bool]string{true: "active", false: "closed"}[l.Current]
					rows = append(rows, []string{l.Log, state, fmt.Sprint(l.Records), bytesText(uint64(l.Bytes)), fmt.Sprint(l.Cosigned), strings.Join(l.Cosigners, ", "), utcText(l.At)})
				}
				table(w, rows)
				for _, f := range all.Findings {
					fmt.Fprintf(w, "\n%s, %s: %s\n", utcText(f.At), map[bool]string{true: "accepted", false: "OPEN"}[f.Accepted], f.Text)
				}
			})
		}),
	})
}

func utcText(t time.Time) string {
	if t.IsZero() {
		return ""
	}
	return t.UTC().Format(time.DateTime + "Z")
}

func (p *app) eventsKeysCommand() *cobra.Command {
	return p.withOutput(&cobra.Command{
		Use:   "keys",
		Short: "Print the members' public log signing keys",
		Long: `Prints one key per line, as known to this member. An auditor records the keys once and uses them to verify archives. To
avoid trusting a single member, compare the output of two.`,
		Args: cobra.NoArgs,
		RunE: withRequestTimeout(func(ctx context.Context, cmd *cobra.Command, _ []string) error {
			all, err := p.client().Seals(ctx)
			if err != nil {
				return err
			}
			keys := []string{}
			for _, l := range all.Logs {
				if l.Current && l.Kind == string(seal.Events) {
					keys = append(keys, l.Key)
				}
			}
			if len(keys) == 0 {
				return console.Errorf(console.CodeUnavailable, "%s has not sealed its log yet: try again, and check `pollux alarm list`", textfmt.Text(all.Member))
			}
			return p.write(cmd.OutOrStdout(), keys, func(w io.Writer) { fmt.Fprintln(w, strings.Join(keys, "\n")) })
		}),
	})
}

// acceptTimeout limits the wait for all members that have an alarm to clear.
const acceptTimeout = 2 * time.Minute

func (p *app) eventsAcceptCommand() *cobra.Command {
	var reason string
	cmd := &cobra.Command{
		Use:   "accept MEMBER --reason TEXT",
		Short: "Accept a mismatch in a member's sealed log",
		Long: `Records why a member's log differs from what it signed, or why it withheld its log heads, and clears the related alarms.
Run this on a different member. Every archive shows the reason next to the finding. Nothing is deleted.`,
		Args: cobra.ExactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			if reason == "" {
				return usagef("--reason is required: describe what happened to the log")
			}
			ctx, cancel := context.WithTimeout(cmd.Context(), acceptTimeout)
			defer cancel()
			done, err := p.client().Accept(ctx, console.AcceptRequest{Name: args[0], Reason: reason, Operator: operator(), DryRun: isDryRun(cmd)})
			if err != nil || isDryRun(cmd) {
				return p.wouldDo(cmd, done, err, "accept the findings in the logs of "+args[0])
			}
			return p.write(cmd.OutOrStdout(), done, func(w io.Writer) {
				if done.Findings > 0 {
					fmt.Fprintf(w, "findings in the logs of %s accepted; an alarm about a rewritten log clears within a minute\n", done.Member)
				}
				for _, name := range done.Away {
					fmt.Fprintf(w, "%s is unreachable: if it raises an alarm when it returns, run this command again\n", name)
				}
			})
		},
	}
	cmd.Flags().StringVar(&reason, "reason", "", "explanation for the auditor")
	return p.withOutput(withDryRun(cmd))
}

func (p *app) eventsExportCommand() *cobra.Command {
	var purpose string
	cmd := &cobra.Command{
		Use:   "export DIR --for TEXT",
		Short: "Export all sealed logs as an audit archive",
		Long: `Writes the sealed logs of all current and former members to a new directory that can be verified offline. Each member
first records the --for text. If the auditor chooses that text, it proves that the archive was created after the
request.

The exit code is 1 if the archive cannot be proven, for example when no second member is reachable. To export selected
events, use "pollux events --to FILE".`,
		Args: cobra.ExactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			if purpose == "" {
				return usagef("--for is required: the purpose of the archive, as worded by the auditor")
			}
			dir := filepath.Clean(args[0])
			progress := newLogProgress(cmd)
			if err := p.fetchArchive(cmd.Context(), dir, console.ArchiveRequest{For: purpose, Operator: operator(), DryRun: isDryRun(cmd)}, progress); err != nil || isDryRun(cmd) {
				if cmd.Context().Err() != nil {
					return fmt.Errorf("%s was not written: %w", dir, errLogWorkInterrupted)
				}
				return p.wouldDo(cmd, &struct{}{}, err, "write the sealed logs to "+dir)
			}
			r, err := archive.VerifyWithProgress(os.DirFS(dir), archive.Trust{For: purpose}, progress.report)
			if errors.Is(err, errLogWorkInterrupted) {
				return fmt.Errorf("%s was written, but its verification was interrupted: run `%s`", dir, textfmt.Shell("pollux", "events", "verify", dir))
			}
			if err != nil {
				return fmt.Errorf("%s was written, but failed verification: %w", dir, err)
			}
			return p.write(cmd.OutOrStdout(), r, func(w io.Writer) {
				showArchive(w, r)
				fmt.Fprintf(w, "\n%s was written. The auditor can verify it with the recorded keys: `%s`, or the included verify.py\n",
					textfmt.Text(dir), textfmt.Shell("pollux", "events", "verify", dir, "--keys", "FILE"))
			})
		},
	}
	cmd.Flags().StringVar(&purpose, "for", "", "purpose of the archive, as worded by the auditor")
	return p.withOutput(withDryRun(cmd))
}

// fetchArchive downloads an archive. The directory gets its final name only once it is complete.
func (p *app) fetchArchive(ctx context.Context, dir string, q console.ArchiveRequest, progress *logProgress) error {
	if _, err := os.Lstat(dir); !errors.Is(err, fs.ErrNotExist) && err != nil {
		return fmt.Errorf("create the archive: %w", err)
	} else if err == nil {
		return console.Errorf(console.CodeRefused, "%s already exists: specify a new directory", dir)
	}
	part, err := os.MkdirTemp(filepath.Dir(dir), filepath.Base(dir)+".part")
	if err != nil {
		return fmt.Errorf("create the archive: %w", err)
	}
	defer os.RemoveAll(part)
	stop := progress.waiting("waiting for the members to confirm the archive and check their logs")
	body, err := p.client().Archive(ctx, q)
	stop()
	if err != nil {
		return err
	}
	defer body.Close()
	if q.DryRun {
		return nil
	}
	if err := archive.Unpack(io.TeeReader(body, &downloadMeter{progress: progress}), part); err != nil {
		return fmt.Errorf("write %s: %w", dir, err)
	}
	return durable.Rename(part, dir)
}

// trustOptions holds the flags with an auditor's own evidence for verifying an archive.
type trustOptions struct{ keys, purpose, heads string }

func (o *trustOptions) flags(cmd *cobra.Command) {
	cmd.Flags().StringVar(&o.keys, "keys", "", "for an archive: file with the member keys you recorded, one per line")
	cmd.Flags().StringVar(&o.purpose, "for", "", "for an archive: the purpose text that you requested")
	cmd.Flags().StringVar(&o.heads, "heads", "", "for an archive: file with log heads received earlier by email, syslog or as checkpoints")
}

// maxTrustFileBytes limits the files of --keys and --heads. Ten years of emails with log heads fit.
const maxTrustFileBytes = 256 << 20

// verify verifies the archive in dir against the flags.
func (o *trustOptions) verify(cmd *cobra.Command, dir string) (*archive.Report, error) {
	t := archive.Trust{For: o.purpose}
	if err := errors.Join(readTrusted("--keys", o.keys, archive.ParseKeys, &t.Keys), readTrusted("--heads", o.heads, archive.FindHeads, &t.Heads)); err != nil {
		return nil, err
	}
	r, err := archive.VerifyWithProgress(os.DirFS(dir), t, newLogProgress(cmd).report)
	if errors.Is(err, errLogWorkInterrupted) {
		return nil, fmt.Errorf("verify %s: %w", dir, errLogWorkInterrupted)
	}
	if err != nil {
		return nil, fmt.Errorf("NOT PROVEN: %s: %w", dir, err)
	}
	return r, nil
}

func readTrusted[T any](flag, path string, parse func([]byte) (T, error), into *T) error {
	if path == "" {
		return nil
	}
	text, err := textfile.ReadFile(path, maxTrustFileBytes)
	if err != nil {
		return usagef("%s: %w", flag, err)
	}
	*into, err = parse(text)
	if err != nil {
		return usagef("%s %s: %w", flag, path, err)
	}
	return nil
}

func (p *app) verifyArchive(cmd *cobra.Command, dir string, o *trustOptions) error {
	r, err := o.verify(cmd, dir)
	return p.respond(cmd, r, err, func(w io.Writer) {
		showArchive(w, r)
		if r.KeysGiven {
			fmt.Fprintln(w, "\nPROVEN with your keys")
			return
		}
		fmt.Fprintf(w, "\nSELF-CONSISTENT, but verified only with its own keys. Compare them with the keys you recorded, or supply yours with --keys:\n%s\n", strings.Join(r.Keys, "\n"))
	})
}

func showArchive(w io.Writer, r *archive.Report) {
	fmt.Fprintf(w, "Created for \"%s\" at %s, packed by %s, confirmed by %s\n\n", r.For, utcText(r.At), r.By, strings.Join(r.Confirmed, ", "))
	rows := [][]string{{"LOG", "RECORDS", "COSIGNED", "BY", "SEALED SINCE", "LAST AT"}}
	for _, l := range r.Logs {
		rows = append(rows, []string{l.Log, fmt.Sprint(l.Records), fmt.Sprint(l.Cosigned), strings.Join(l.Cosigners, ", "), utcText(l.Since), utcText(l.Until)})
	}
	table(w, rows)
	for _, note := range r.Notes {
		fmt.Fprintln(w, "NOTE:", note)
	}
}
