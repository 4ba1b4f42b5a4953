package main

import (
	"bytes"
	"context"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"

	"github.com/spf13/cobra"
	"golang.org/x/sys/unix"

	"github.com/pollux-ha/pollux/cluster/config"
	"github.com/pollux-ha/pollux/cluster/operations"
	"github.com/pollux-ha/pollux/console"
	"github.com/pollux-ha/pollux/storage/durable"
	"github.com/pollux-ha/pollux/tools/qualify"
)

// deliver writes the report to the file, the event log and standard output. A failure of one is reported and does not
// prevent the others.
func (p *app) deliver(cmd *cobra.Command, q qualifyOptions, cfg *config.Config, r *qualify.Report) error {
	var printed, kept bytes.Buffer
	err := p.write(&printed, r, func(w io.Writer) { r.WriteTable(w, columns(cmd.OutOrStdout())) })
	if err != nil {
		return err
	}
	kept.Write(printed.Bytes())
	if q.file != "" {
		kept.Reset()
		if err = q.render(&kept, r); err == nil {
			err = durable.WriteFile(q.file, kept.Bytes(), 0o640)
		}
	}
	sum := sha256.Sum256(kept.Bytes())
	record := console.Qualification{Verdict: string(r.Verdict), Summary: r.Summary, Version: r.Version, SHA256: hex.EncodeToString(sum[:])}
	for _, m := range r.Machines {
		record.Machines = append(record.Machines, m.Name)
	}
	if q.file != "" && err == nil {
		record.File, _ = filepath.Abs(q.file) // the file was written, so its path is valid
	}
	err = errors.Join(err, p.recordQualification(cmd, cfg, record))
	if _, failed := printed.WriteTo(cmd.OutOrStdout()); failed != nil {
		err = errors.Join(err, failed)
	}
	code := map[qualify.Verdict]int{qualify.Unfit: exitUnfit, qualify.Incomplete: exitIncomplete}[r.Verdict]
	if code != 0 {
		return &exitError{code: code, err: err}
	}
	return err
}

func (q *qualifyOptions) render(w io.Writer, r *qualify.Report) error {
	if filepath.Ext(q.file) == ".html" {
		return r.WritePage(w)
	}
	return (&app{output: formatJSON}).write(w, r, nil)
}

// recordQualification records the result in the event log: through the daemon or, if none is running, directly in the
// log that this host's daemon will continue.
func (p *app) recordQualification(cmd *cobra.Command, cfg *config.Config, q console.Qualification) error {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(cmd.Context()), requestTimeout)
	defer cancel()
	err := p.client().Qualified(ctx, console.QualifiedRequest{Qualification: q, Operator: operator()})
	// Several processes may write to the log.
	daemonDown := errors.Is(err, &console.Error{Code: console.CodeUnavailable})
	if daemonDown && p.remote == nil && cfg != nil {
		err = operations.RecordQualificationOffline(ctx, cfg, operations.Qualification(q), operator())
	}
	printf := func(format string, a ...any) { fmt.Fprintf(cmd.ErrOrStderr(), format+"\n", a...) }
	switch {
	case err == nil:
		printf("The report's SHA-256 is recorded in the event log: %s.", q.SHA256)
	case cfg == nil && p.remote == nil:
		printf("This machine is not configured and has no event log yet. The report's SHA-256 is %s.", q.SHA256)
	default:
		return fmt.Errorf("the report was not recorded in the event log: %w", err)
	}
	return nil
}

// onTerminal returns w if it is a terminal, and otherwise nil.
func onTerminal(w io.Writer) io.Writer {
	if columns(w) > 0 {
		return w
	}
	return nil
}

// columns returns the width of w, or 0 if w is not a terminal.
func columns(w io.Writer) int {
	size := terminalSize(w)
	if size == nil {
		return 0
	}
	return max(int(size.Col), 1) // some terminals report 0
}

// terminalSize returns the size of w, or nil if w is not a terminal.
func terminalSize(w io.Writer) *unix.Winsize {
	f, ok := unwatched(w).(*os.File)
	if !ok {
		return nil
	}
	size, err := unix.IoctlGetWinsize(int(f.Fd()), unix.TIOCGWINSZ)
	if err != nil {
		return nil
	}
	return size
}
