package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"time"

	"github.com/spf13/cobra"

	"github.com/pollux-ha/pollux/cluster/incident/evidence"
	"github.com/pollux-ha/pollux/internal/textfmt"
)

// evidenceOptions holds the flags of `pollux evidence`.
type evidenceOptions struct {
	term   uint64
	until  string
	format string

	archive string
	trust   trustOptions
}

func (p *app) evidenceCommand() *cobra.Command {
	var o evidenceOptions
	cmd := &cobra.Command{
		Use:   "evidence GUEST",
		Short: "Show audit evidence of failovers and tests",
		Long: `Shows what the records of the surviving host, the old primary and the witness prove about a guest's last failover: its
cause, whether data was lost and how that is known, and the length of the interruption. A list of all its failovers,
switchovers, drills and qualifications follows. Use -o html for a printable page. The exit code is 1 if the records
contradict each other.

With --archive, it verifies and reads a directory written by "pollux events export" instead of querying the cluster.`,
		Args:              cobra.ExactArgs(1),
		ValidArgsFunction: p.completeGuests,
		RunE:              func(cmd *cobra.Command, args []string) error { return p.showEvidence(cmd, args[0], &o) },
	}
	f := cmd.Flags()
	f.Uint64Var(&o.term, "term", 0, "show the failover or switchover that started this term (default: the last failover)")
	f.StringVar(&o.until, "until", "", "use only records before this date or age, e.g. 2026-01-31 or 30d")
	f.StringVar(&o.archive, "archive", "", "read this archive directory instead of querying the cluster")
	o.trust.flags(cmd)
	f.StringVarP(&o.format, "output", "o", string(formatTable), "output format: table, json, yaml or html")
	must(cmd.RegisterFlagCompletionFunc("output", cobra.FixedCompletions([]string{"table", "json", "yaml", "html"}, cobra.ShellCompDirectiveNoFileComp)))
	return cmd
}

func (p *app) showEvidence(cmd *cobra.Command, guest string, o *evidenceOptions) error {
	if p.output = format(o.format); o.format != "html" && p.output.check() != nil {
		return usagef("-o %s: expected table, json, yaml or html", o.format)
	}
	until, err := parseTimeOrAge(o.until, time.Now())
	if err != nil {
		return usagef("--until %v", err)
	}
	r, err := p.findEvidence(cmd, guest, until, o)
	if err != nil {
		return err
	}
	if o.term != 0 && r.Of(o.term) == nil {
		return fmt.Errorf("no failover or switchover of guest %s started term %d: `pollux evidence %s` lists the recorded ones", guest, o.term, textfmt.Shell(guest))
	}
	if o.format == "html" {
		err = evidence.Page{Report: r, Shown: r.Of(o.term)}.HTML(cmd.OutOrStdout())
	} else {
		err = p.write(cmd.OutOrStdout(), r, func(w io.Writer) { evidence.Page{Report: r, Shown: r.Of(o.term)}.Text(w) })
	}
	for _, e := range r.Entries {
		if e.Move != nil && e.Move.Basis == evidence.Contradicted {
			return errors.Join(err, fmt.Errorf("the records of term %d contradict each other: preserve the logs of all members unchanged", e.Move.Term))
		}
	}
	return err
}

func (p *app) findEvidence(cmd *cobra.Command, guest string, until time.Time, o *evidenceOptions) (*evidence.Report, error) {
	if o.archive != "" {
		a, err := o.trust.verify(cmd, o.archive)
		if err != nil {
			return nil, err
		}
		return archivedEvidence(a, guest, until)
	}
	if o.trust != (trustOptions{}) {
		return nil, usagef("--keys, --for and --heads require --archive")
	}
	ctx, cancel := context.WithTimeout(cmd.Context(), idleTimeout)
	defer cancel()
	return p.client().Evidence(ctx, guest, until)
}
