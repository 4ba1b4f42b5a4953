package main

import (
	"encoding/json"
	"fmt"
	"io"
	"strconv"
	"strings"
	"text/tabwriter"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/pollux-ha/pollux/internal/textfmt"
)

// format is the output format.
type format string

const (
	formatTable format = "table"
	formatJSON  format = "json"
	formatYAML  format = "yaml"
)

func (f format) check() error {
	switch f {
	case "", formatTable, formatJSON, formatYAML:
		return nil
	}
	return usagef("-o %s: expected table, json or yaml", f)
}

// must panics if err is not nil. It is for calls that can fail only through a bug.
func must(err error) {
	if err != nil {
		panic(err)
	}
}

// withOutput gives a command the flag -o.
func (p *app) withOutput(cmd *cobra.Command) *cobra.Command {
	cmd.Flags().StringVarP((*string)(&p.output), "output", "o", string(formatTable), "output format: table, json or yaml")
	cmd.Flags().BoolFunc("json", "the same as -o json", func(value string) error {
		wanted, err := strconv.ParseBool(value)
		if wanted {
			p.output = formatJSON
		}
		return err
	})
	must(cmd.Flags().MarkHidden("json"))
	must(cmd.RegisterFlagCompletionFunc("output", cobra.FixedCompletions([]string{"table", "json", "yaml"}, cobra.ShellCompDirectiveNoFileComp)))
	return cmd
}

// write writes v as JSON or YAML, or calls table. v is a pointer, a slice or a map. While table runs, all strings in v
// are sanitized, so that none can forge a line of the table.
func (p *app) write(w io.Writer, v any, table func(io.Writer)) error {
	switch p.output {
	case formatJSON:
		return writeJSON(w, v, "  ")
	case formatYAML:
		return writeYAML(w, v)
	}
	return writePage(w, v, table)
}

// writePage calls table to print v as text, on standard output or before a prompt.
func writePage(w io.Writer, v any, table func(io.Writer)) error {
	var page strings.Builder
	textfmt.Show(v, func() { table(&page) })
	_, err := io.WriteString(w, textfmt.Page(page.String()))
	return err
}

// writeJSON writes v as JSON, on one line if indent is empty.
func writeJSON(w io.Writer, v any, indent string) error {
	var document strings.Builder
	e := json.NewEncoder(&document)
	e.SetIndent("", indent)
	if err := e.Encode(v); err != nil {
		return fmt.Errorf("encode the result: %w", err)
	}
	_, err := io.WriteString(w, textfmt.JSON(document.String()))
	return err
}

// table writes aligned columns; the first row is the heading.
func table(w io.Writer, rows [][]string) {
	t := tabwriter.NewWriter(w, 0, 0, 2, ' ', 0)
	for _, r := range rows {
		for i, cell := range r {
			r[i] = dash(textfmt.Text(cell))
		}
		fmt.Fprintln(t, strings.Join(r, "\t"))
	}
	t.Flush()
}

// bytesText formats a size: 1536 is "1.5 KiB".
func bytesText(n uint64) string { return textfmt.Size(n) }

func dryRunFlag(f *pflag.FlagSet, to *bool) {
	f.BoolVar(to, "dry-run", false, "validate and preview the operation without changing anything")
}

// withDryRun adds --dry-run to a command that reads it with isDryRun.
func withDryRun(cmd *cobra.Command) *cobra.Command {
	dryRunFlag(cmd.Flags(), new(bool))
	return cmd
}

func isDryRun(cmd *cobra.Command) bool {
	dry, _ := cmd.Flags().GetBool("dry-run")
	return dry
}

// wouldDo ends a command whose request was a dry run or has failed. It returns err, or else prints the action, or the
// response for -o.
func (p *app) wouldDo(cmd *cobra.Command, response any, err error, action string) error {
	return p.respond(cmd, response, err, func(w io.Writer) { fmt.Fprintln(w, "dry run:", textfmt.Text(action)) })
}

// respond ends a command with the result of its request: it returns err, or else writes the response.
func (p *app) respond(cmd *cobra.Command, response any, err error, table func(io.Writer)) error {
	if err != nil {
		return err
	}
	return p.write(cmd.OutOrStdout(), response, table)
}

func markDryRun(w io.Writer, dryRun bool) {
	if dryRun {
		fmt.Fprint(w, "dry run: ")
	}
}
