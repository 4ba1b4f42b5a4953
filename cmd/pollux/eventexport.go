package main

import (
	"bufio"
	"bytes"
	"context"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"golang.org/x/sys/unix"

	"github.com/pollux-ha/pollux/audit"
	"github.com/pollux-ha/pollux/console"
	"github.com/pollux-ha/pollux/internal/textfile"
	"github.com/pollux-ha/pollux/internal/textfmt"
)

// An export that is not one complete log has gaps in its sequence numbers, like a log from which lines were removed.
// Its description distinguishes the two cases. The description is the last line of the daemon's response. It is stored
// in a file next to the export or, in a download from the web console, as the export's last line.

// descriptionSuffix is appended to an export's file name to name its description.
const descriptionSuffix = ".about.json"

// description is the JSON form of an export's description.
type description struct {
	End *console.HistoryEnd `json:"end"`
}

// exportEvents writes events to a new file, which gets its final name only once it is complete.
func (p *app) exportEvents(cmd *cobra.Command, o *eventsOptions) (err error) {
	checkAbsentFiles := func() error {
		for _, name := range []string{o.to, o.to + descriptionSuffix} {
			if _, err := os.Lstat(name); !errors.Is(err, fs.ErrNotExist) {
				return errors.Join(err, fmt.Errorf("%s already exists: choose another file name or move the file", name))
			}
		}
		return nil
	}
	if err := checkAbsentFiles(); err != nil {
		return err
	}
	part := o.to + ".part"
	f, err := os.OpenFile(part, os.O_CREATE|os.O_WRONLY|os.O_TRUNC|unix.O_NOFOLLOW, 0o600)
	if err != nil {
		return fmt.Errorf("export the events: %w", err)
	}
	sum := sha256.New()
	buffered := bufio.NewWriterSize(io.MultiWriter(f, sum), 1<<20)
	if o.format.csv {
		fmt.Fprint(buffered, textfile.BOM)
	}
	write := o.format.writer(buffered)
	damages, n, progress := 0, 0, newLogProgress(cmd)
	o.query.Export = true
	end, err := p.historySource(o.file)(cmd.Context(), o.query, func(line []byte) error {
		n++
		return errors.Join(write(line), progress.report("events exported", int64(n), 0))
	}, func(what string) {
		damages++
		fmt.Fprintln(cmd.ErrOrStderr(), "pollux:", textfmt.Text(what))
	})
	if errors.Is(err, &console.Error{Code: console.CodeInvalid}) { // the export never started
		return errors.Join(err, f.Close(), os.Remove(part))
	}
	if err = errors.Join(err, buffered.Flush(), f.Sync(), f.Close()); err == nil {
		err = checkAbsentFiles()
	}
	if err == nil && (end.Selection != "" || len(end.Logs) > 1) {
		if damages > 0 {
			end.Selection = strings.TrimPrefix(end.Selection+", without lines that were changed", ", ")
		}
		end.Events, end.SHA256 = uint64(n), hex.EncodeToString(sum.Sum(nil))
		err = writeDescription(o.to, end)
	}
	if err == nil {
		err = os.Rename(part, o.to)
	}
	if err != nil {
		return fmt.Errorf("the export is incomplete, %s contains only the first %d events: %w", part, n, err)
	}
	warn(cmd, append(end.Warnings, end.Gaps()...))
	fmt.Fprintf(cmd.ErrOrStderr(), "%s contains %d events from %s\n", textfmt.Text(o.to), n, describeLogs(end))
	if end.Selection != "" {
		fmt.Fprintf(cmd.ErrOrStderr(), "The export is filtered: %s. The filter is recorded in %s; keep the two files together\n", textfmt.Text(end.Selection), textfmt.Text(o.to+descriptionSuffix))
	}
	if damages > 0 {
		return fmt.Errorf("the log is damaged in %d places, and those events are missing from %s: %w", damages, o.to, errDamaged)
	}
	return checkComplete(end, o.to)
}

// checkComplete returns an error if an export lacks part of a log and no sealed copy substitutes for it. For a removed
// member, only that copy exists.
func checkComplete(end *console.HistoryEnd, path string) error {
	for _, l := range end.Logs {
		if l.Missing != "" && !l.Copied {
			return fmt.Errorf("%s lacks events of %s: repeat the export when that member responds, or on another member", path, l.Name)
		}
	}
	return nil
}

// describeLogs describes how far an export covers each log.
func describeLogs(end *console.HistoryEnd) string {
	var parts []string
	for _, l := range end.Logs {
		text := fmt.Sprintf("the log of %s through number %d", l.Name, l.Through)
		if l.Name == "" {
			text = fmt.Sprintf("the log through number %d", l.Through)
		}
		if l.Hash != "" {
			text += ", whose hash is " + l.Hash
		}
		if l.Missing == "" || l.Through > 0 {
			parts = append(parts, text)
		}
	}
	return textfmt.Text(strings.Join(parts, "; "))
}

func writeDescription(export string, end *console.HistoryEnd) error {
	f, err := os.OpenFile(export+descriptionSuffix, os.O_CREATE|os.O_EXCL|os.O_WRONLY, 0o600)
	if err != nil {
		return err
	}
	return errors.Join(json.NewEncoder(f).Encode(description{end}), f.Sync(), f.Close())
}

const maxDescriptionBytes = 1 << 20

// readDescription returns the description of the export at path, or nil if it has none.
func readDescription(path string) (*console.HistoryEnd, error) {
	var d description
	text, err := readTail(path + descriptionSuffix)
	switch {
	case errors.Is(err, fs.ErrNotExist):
		text, _ = readTail(path) // the caller reports errors when it reads the file
		text = bytes.TrimSpace(text)
		if json.Unmarshal(text[bytes.LastIndexByte(text, '\n')+1:], &d) != nil || d.End == nil || d.End.SHA256 == "" {
			return nil, nil //nolint:nilerr // the last line is an event, or damaged
		}
	case err != nil:
		return nil, err
	case json.Unmarshal(text, &d) != nil || d.End == nil:
		return nil, fmt.Errorf("%s is not an export description: copy it again from where the export was created", path+descriptionSuffix)
	}
	return d.End, nil
}

func readTail(path string) ([]byte, error) {
	f, err := os.OpenFile(path, os.O_RDONLY|unix.O_NONBLOCK, 0)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	st, err := f.Stat()
	if err != nil {
		return nil, err
	}
	return io.ReadAll(io.NewSectionReader(f, max(0, st.Size()-maxDescriptionBytes), min(st.Size(), maxDescriptionBytes)))
}

// exportSummary is the result of reading an export.
type exportSummary struct {
	audit.Summary
	SHA256 string `json:"sha256"`
	// Selection and Logs are copied from the description.
	Selection string               `json:"selection,omitempty"`
	Logs      []console.HistoryLog `json:"logs,omitempty"`

	// tips holds the hashes of the lines that have no successor. It stops growing beyond maxLogs.
	tips map[string]bool
	late bool // a chain of lines starts after the beginning of its log
}

// maxLogs is the maximum number of logs in an export.
const maxLogs = 4096

// readExport verifies each line of an export against its own hash, and passes it to fn.
func readExport(ctx context.Context, path string, fn func(line []byte, e *audit.Event) error) (*exportSummary, error) {
	f, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	x, sum := &exportSummary{tips: map[string]bool{}}, sha256.New()
	for r := bufio.NewReaderSize(f, maxDescriptionBytes); ctx.Err() == nil; x.Events++ {
		line, err := r.ReadSlice('\n')
		if bytes.HasPrefix(line, []byte(`{"end":`)) && err == nil {
			line, err = r.ReadSlice('\n') // nothing may follow the description
			if len(line) > 0 {
				return nil, fmt.Errorf("%s: unexpected data after the description", path)
			}
		}
		if len(line) == 0 && errors.Is(err, io.EOF) {
			x.SHA256 = hex.EncodeToString(sum.Sum(nil))
			return x, nil
		}
		if err != nil && !errors.Is(err, io.EOF) && !errors.Is(err, bufio.ErrBufferFull) {
			return nil, fmt.Errorf("read %s: %w", path, err)
		}
		e, err := audit.ParseLine(line)
		if err != nil {
			return nil, fmt.Errorf("line %d of %s %w. Only unmodified exports created with -o json can be verified", x.Events+1, path, err)
		}
		sum.Write(line)
		x.add(&e)
		if err := fn(line, &e); err != nil {
			return nil, err
		}
	}
	return nil, ctx.Err()
}

func (x *exportSummary) add(e *audit.Event) {
	if x.Events == 0 {
		x.First = e.Time
	}
	x.Last, x.Head, x.late = e.Time, e.Hash, x.late || !x.tips[e.Prev] && e.Seq != 1
	if delete(x.tips, e.Prev); len(x.tips) <= maxLogs {
		x.tips[e.Hash] = true
	}
}

// checkAgainst returns an error if the lines that were read do not match the description.
func (x *exportSummary) checkAgainst(path string, about *console.HistoryEnd) error {
	switch {
	case x.Events != about.Events:
		return fmt.Errorf("%s contains %d events, but %d were exported", path, x.Events, about.Events)
	case x.SHA256 != about.SHA256:
		return fmt.Errorf("%s was modified after export: lines were reordered or replaced", path)
	case about.Selection == "" && len(x.tips) > len(about.Logs):
		return fmt.Errorf("%s should contain all events of its logs, but lines are missing", path)
	}
	x.Selection, x.Logs = about.Selection, about.Logs
	return nil
}

// verifyExport checks a file that has a description. It returns false if the file has none.
func (p *app) verifyExport(cmd *cobra.Command, path string) (bool, error) {
	about, err := readDescription(path)
	if about == nil {
		return err != nil, err
	}
	progress, n := newLogProgress(cmd), int64(0)
	x, err := readExport(cmd.Context(), path, func([]byte, *audit.Event) error {
		n++
		return progress.report("events verified", n, int64(about.Events))
	})
	if err == nil {
		err = x.checkAgainst(path, about)
	}
	if err != nil {
		return true, err
	}
	warn(cmd, about.Gaps())
	return true, p.write(cmd.OutOrStdout(), x, func(w io.Writer) {
		if x.Selection == "" {
			fmt.Fprintf(w, "%s is intact: %s, from %s\n", path, x.span(), describeLogs(about))
			return
		}
		fmt.Fprintf(w, "%s is a filtered export (%s): %s. Each line is intact, and none was added or removed since the export.\n", path, textfmt.Text(x.Selection), x.span())
		fmt.Fprintln(w, "Only the complete logs can prove that no matching event was omitted.")
	})
}

func (x *exportSummary) span() string {
	if x.Events == 0 {
		return "0 events"
	}
	return fmt.Sprintf("%d events from %s to %s", x.Events, x.First.Format(time.RFC3339), x.Last.Format(time.RFC3339))
}

// verifyUndescribed rechecks a file without a description that failed verification as one complete log, with the error
// why. The file may be the output of `pollux events` for several complete logs.
func (p *app) verifyUndescribed(cmd *cobra.Command, path string, why error) error {
	hosts := map[string]bool{}
	x, err := readExport(cmd.Context(), path, func(_ []byte, e *audit.Event) error {
		if len(hosts) <= maxLogs {
			hosts[e.Host] = true
		}
		return nil
	})
	switch {
	case cmd.Context().Err() != nil:
		return errLogWorkInterrupted
	case err != nil:
		return why
	case x.late || len(hosts) < 2 || len(x.tips) != len(hosts):
		return fmt.Errorf("%w\nEach individual line is intact. If this is a filtered export, the description written by --to is missing: %s", why, path+descriptionSuffix)
	}
	return p.write(cmd.OutOrStdout(), x, func(w io.Writer) { fmt.Fprintf(w, "%s is intact: %s, from %d logs\n", path, x.span(), len(hosts)) })
}

// eventsOfExport reads an export that has a description.
func eventsOfExport(path string, about *console.HistoryEnd) historySource {
	return func(ctx context.Context, q console.HistoryQuery, fn func([]byte) error, damaged func(string)) (*console.HistoryEnd, error) {
		if len(q.After) > 0 {
			<-ctx.Done() // nothing follows
			return nil, ctx.Err()
		}
		filter, newest := filterOf(&q), lastLines{limit: q.Limit, fn: fn}
		x, err := readExport(ctx, path, func(line []byte, e *audit.Event) error {
			if !filter.Match(*e) {
				return nil
			}
			return newest.add(line)
		})
		if err != nil {
			return nil, err
		}
		if err := x.checkAgainst(path, about); err != nil {
			damaged(err.Error())
		}
		end := &console.HistoryEnd{Logs: about.Logs, Selection: strings.Trim(about.Selection+", "+q.Selection(), ", ")}
		if about.Selection != "" {
			end.Warnings = []string{fmt.Sprintf("%s is a filtered export: %s", path, about.Selection)}
		}
		return end, newest.flush()
	}
}
