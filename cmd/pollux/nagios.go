package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"strings"

	"github.com/spf13/cobra"

	"github.com/pollux-ha/pollux/cluster/alarms"
	"github.com/pollux-ha/pollux/cluster/health"
	"github.com/pollux-ha/pollux/cluster/health/readiness"
	"github.com/pollux-ha/pollux/console"
	"github.com/pollux-ha/pollux/internal/textfmt"
)

// verdict is an exit code as monitoring systems know them: Nagios, Icinga, Centreon, Checkmk and others that run its plugins.
type verdict int

const (
	nagiosOK verdict = iota
	nagiosWarning
	nagiosCritical
	nagiosUnknown
)

func (v verdict) String() string { return [...]string{"OK", "WARNING", "CRITICAL", "UNKNOWN"}[v] }

const (
	nagiosLineMax = 300  // bytes of an alarm
	nagiosPageMax = 3500 // of the lines after the first one: some agents pass on 4 KiB
)

// nagios answers in the form of a monitoring plugin. The exit code goes by the alarms: whatever somebody has to see to is never "OK".
func (p *program) nagios(cmd *cobra.Command) error {
	s, err := p.status(cmd.Context())
	var all []console.Alarm
	if err == nil && s.Apart == "" {
		ctx, cancel := context.WithTimeout(cmd.Context(), answerTime)
		defer cancel()
		all, err = p.client().Alarms(ctx)
	}
	if err != nil {
		return p.unknown(cmd, err)
	}
	v, text := judgeForNagios(s, all)
	return ends(cmd, v, text)
}

// unknown answers where nothing can be found out.
func (p *program) unknown(cmd *cobra.Command, err error) error {
	return ends(cmd, nagiosUnknown, nagiosText(err.Error())+"\n")
}

func ends(cmd *cobra.Command, v verdict, text string) error {
	if _, err := fmt.Fprintf(cmd.OutOrStdout(), "POLLUX %v - %s", v, text); err != nil {
		return err
	}
	cmd.Root().SetErr(io.Discard) // Icinga shows what comes there too, and a usage hint belongs to our own code 2
	if v == nagiosOK {
		return nil
	}
	return &exitError{code: int(v)}
}

// weighsMore says which alarm is told first. Among those that weigh the same it is one that nobody sees to yet, so that the line changes when there is
// something new.
func weighsMore(a, than *console.Alarm) bool {
	if a.Severity != than.Severity {
		return a.Severity == alarms.Act
	}
	return a.Acknowledged == nil && than.Acknowledged != nil
}

// nagiosText is a text in one line, and without the sign that begins the figures.
func nagiosText(s string) string {
	return strings.ReplaceAll(textfmt.Short(s, nagiosLineMax), "|", "/")
}

// judgeForNagios says how bad it is, and all that follows: what is worst and the figures in one line, then a line for each alarm.
func judgeForNagios(s *console.ClusterStatus, all []console.Alarm) (v verdict, text string) {
	if s.Apart != "" {
		return nagiosCritical, nagiosText(s.Apart) + "\n"
	}
	wanted, down, unprotected := 0, 0, 0
	risk := atRisk(s)
	for i := range s.Guests {
		g := &s.Guests[i]
		if readiness.Counts(&g.Assignment) {
			wanted++
		}
		switch {
		case !risk[g.Name]:
		case health.IsOutage(g.State):
			down++
		default:
			unprotected++
		}
	}
	act, careful := 0, 0
	var first *console.Alarm // the one for the first line
	var lines strings.Builder
	left := 0
	for i := range all {
		a := &all[i]
		if a.Severity == alarms.Act {
			act++
		} else {
			careful++
		}
		if first == nil || weighsMore(a, first) {
			first = a
		}
	}
	for _, a := range alarms.Fold(all) {
		word := "careful"
		if a.Severity == alarms.Act {
			word = "ACT NOW"
		}
		line := word + ": " + nagiosText(a.Text)
		if a.Acknowledged != nil {
			line += " (acknowledged by " + nagiosText(strings.TrimPrefix(a.Acknowledged.By, "user:")) + ")"
		}
		if a.Remedy != "" {
			line += ". To do: " + nagiosText(a.Remedy)
		}
		if lines.Len()+len(line) > nagiosPageMax {
			left++
			continue
		}
		lines.WriteString(line + "\n")
	}
	if left > 0 {
		fmt.Fprintf(&lines, "and %d more: `pollux alarm list`\n", left)
	}
	worst := ""
	if first != nil {
		worst = alarms.Cause(all, *first).Text
	}
	if err := checkStatus(s); err != nil && len(all) == 0 { // it asks a moment earlier than the alarms
		worst, careful = strings.SplitN(err.Error(), "\n", 2)[0], 1
		if errors.Is(err, &console.Error{Code: console.CodeNoQuorum}) {
			act, careful = 1, 0
		}
	}
	switch {
	case act > 0:
		v = nagiosCritical
	case careful > 0:
		v = nagiosWarning
	default:
		worst = s.Sentence
		if worst == "" {
			worst = "no active alarms"
		}
	}
	more := ""
	if n := act + careful; n > 1 {
		more = fmt.Sprintf(" (and %d more)", n-1)
	}
	return v, fmt.Sprintf("%s%s | alarms_act=%d;;0;0 alarms_careful=%d;0;;0 guests=%d;;;0 guests_down=%d;;0;0 guests_unprotected=%d;0;;0 voters=%d;;;0;%d\n%s",
		nagiosText(worst), more, act, careful, wanted, down, unprotected, s.Quorum.Reachable, s.Quorum.Voters, lines.String())
}
