package main

import (
	"bufio"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"slices"
	"strings"
	"unicode"

	"github.com/spf13/cobra"
	"golang.org/x/sys/unix"

	"github.com/pollux-ha/pollux/console"
	"github.com/pollux-ha/pollux/plain"
)

// eventFormat is the flag -o of `pollux events`, which has one form more than others.
type eventFormat struct {
	output *format
	csv    bool
}

func (f *eventFormat) Type() string { return "string" }

func (f *eventFormat) String() string {
	if f.csv {
		return "csv"
	}
	return string(formatTable)
}

func (f *eventFormat) Set(name string) error {
	if f.csv = name == "csv"; f.csv {
		name = ""
	}
	*f.output = format(name)
	if f.output.check() != nil {
		return errors.New("table, json, yaml or csv")
	}
	return nil
}

// writer returns what writes a line of the event log to w in that form.
func (f *eventFormat) writer(w io.Writer) func(line []byte) error {
	text := eventRow
	switch {
	case f.csv:
		begun := false
		text = func(e *console.Event) string {
			head := ""
			if !begun {
				begun, head = true, console.EventCSVHead()+"\n"
			}
			return head + e.CSV()
		}
	case *f.output == formatJSON:
		file, isFile := w.(*os.File)
		shown := isFile && isTerminal(file)
		return func(line []byte) error {
			if shown { // else whoever keeps the line can check its hash
				line = []byte(plain.JSON(string(line)))
			}
			_, err := w.Write(line)
			return err
		}
	case *f.output == formatYAML:
		return func(line []byte) error {
			var e console.Event
			if err := json.Unmarshal(line, &e); err != nil {
				return err
			}
			fmt.Fprintln(w, "---")
			return writeYAML(w, e)
		}
	}
	return func(line []byte) error {
		var e console.Event
		if err := json.Unmarshal(line, &e); err != nil {
			return err
		}
		_, err := fmt.Fprintln(w, text(&e))
		return err
	}
}

// eventRow is an event as a line for people.
func eventRow(e *console.Event) string {
	var b strings.Builder
	fmt.Fprintf(&b, "%s  %-8s %-20s", e.Time.Local().Format("2006-01-02 15:04:05.000"), plain.Text(e.Host), plain.Text(e.Kind))
	if e.Guest != "" {
		fmt.Fprintf(&b, " %s", word(e.Guest))
	}
	if e.Term != 0 {
		fmt.Fprintf(&b, " term %d", e.Term)
	}
	if e.Actor != "" {
		fmt.Fprintf(&b, " by %s", word(e.Actor))
	}
	keys := make([]string, 0, len(e.Detail))
	for k := range e.Detail {
		keys = append(keys, k)
	}
	slices.Sort(keys)
	for _, k := range keys {
		fmt.Fprintf(&b, " %s=%s", word(k), word(plain.Value(e.Detail[k])))
	}
	return strings.TrimRight(b.String(), " ")
}

// word quotes a text that would else pass for something more than itself: "x by user:jane what=delete".
func word(s string) string {
	if s = plain.Text(s); s == "" || strings.ContainsAny(s, "=\"") || strings.ContainsFunc(s, unicode.IsSpace) {
		return `"` + strings.ReplaceAll(s, `"`, `\"`) + `"`
	}
	return s
}

// exportEvents writes events to a file of its own, which has its name once all are in it.
func (p *program) exportEvents(cmd *cobra.Command, o *eventsOptions) (err error) {
	free := func() error {
		if _, err := os.Lstat(o.to); !errors.Is(err, fs.ErrNotExist) {
			return errors.Join(err, fmt.Errorf("%s is there already: name a new file, or move that one away", o.to))
		}
		return nil
	}
	if err := free(); err != nil {
		return err
	}
	part := o.to + ".part"
	f, err := os.OpenFile(part, os.O_CREATE|os.O_WRONLY|os.O_TRUNC|unix.O_NOFOLLOW, 0o600)
	if err != nil {
		return fmt.Errorf("export the events: %w", err)
	}
	buffered := bufio.NewWriterSize(f, 1<<20)
	write := o.format.writer(buffered)
	damages, n := 0, 0
	end, err := p.eventSource(o.file)(cmd.Context(), o.query, func(line []byte) error {
		n++
		return write(line)
	}, func(what string) {
		damages++
		fmt.Fprintln(cmd.ErrOrStderr(), "pollux:", plain.Text(what))
	})
	if errors.Is(err, &console.Error{Code: console.CodeInvalid}) { // nothing was begun
		return errors.Join(err, f.Close(), os.Remove(part))
	}
	if err = errors.Join(err, buffered.Flush(), f.Sync(), f.Close()); err == nil {
		err = free()
	}
	if err == nil {
		err = os.Rename(part, o.to)
	}
	if err != nil {
		return fmt.Errorf("the export is not complete, %s has its first %d events: %w", part, n, err)
	}
	warn(cmd, end.Warnings)
	fmt.Fprintf(cmd.ErrOrStderr(), "%s has %d events of the log through number %d", plain.Text(o.to), n, end.Through)
	if end.Hash != "" {
		fmt.Fprintf(cmd.ErrOrStderr(), ", whose hash is %s", end.Hash)
	}
	fmt.Fprintln(cmd.ErrOrStderr())
	if damages > 0 {
		return fmt.Errorf("%d places of the log are damaged, and what was there is missing in %s: %w", damages, o.to, errDamaged)
	}
	return nil
}
