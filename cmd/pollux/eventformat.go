package main

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"os"
	"slices"
	"strings"

	"github.com/pollux-ha/pollux/audit/eventtext"
	"github.com/pollux-ha/pollux/console"
	"github.com/pollux-ha/pollux/internal/textfmt"
)

// eventFormat is the value of -o for `pollux events`, which also supports CSV.
type eventFormat struct {
	output  *format
	csv     bool
	details bool // a table also shows all of an event's fields below its sentence
}

func (f *eventFormat) isTable() bool {
	return !f.csv && *f.output != formatJSON && *f.output != formatYAML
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

// writer returns a function that writes a line of the event log to w in this format.
func (f *eventFormat) writer(w io.Writer) func(line []byte) error {
	text := f.row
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
			if shown { // otherwise the line stays unchanged, so that its hash can be verified
				line = []byte(textfmt.JSON(string(line)))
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

// row formats an event for the table.
func (f *eventFormat) row(e *console.Event) string {
	var b strings.Builder
	fmt.Fprintf(&b, "%s  %-8s %-15s %s", e.Time.Local().Format("2006-01-02 15:04:05.000"), eventtext.Word(e.Host), eventtext.Word(e.Kind), e.Sentence())
	if !f.details {
		return b.String()
	}
	fmt.Fprintf(&b, "\n    event %d", e.Seq)
	if e.Guest != "" {
		fmt.Fprintf(&b, " of %s", eventtext.Word(e.Guest))
	}
	if e.Term != 0 {
		fmt.Fprintf(&b, " term %d", e.Term)
	}
	if e.Actor != "" {
		fmt.Fprintf(&b, " by %s", eventtext.Word(e.Actor))
	}
	for _, k := range slices.Sorted(maps.Keys(e.Detail)) {
		fmt.Fprintf(&b, " %s=%s", eventtext.Word(k), eventtext.Word(textfmt.Value(e.Detail[k])))
	}
	return b.String()
}
