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

// nagiosStatus is the exit code of a monitoring plugin for Nagios, Icinga, Centreon, Checkmk and compatible systems.
type nagiosStatus int

const (
	nagiosOK nagiosStatus = iota
	nagiosWarning
	nagiosCritical
	nagiosUnknown
)

func (v nagiosStatus) String() string { return [...]string{"OK", "WARNING", "CRITICAL", "UNKNOWN"}[v] }

const (
	maxNagiosLineBytes   = 300  // for one alarm
	maxNagiosDetailBytes = 3500 // for all lines after the first; some agents forward only 4 KiB
)

// nagios prints the status as a monitoring plugin. The exit code follows the alarms, so anything that needs attention
// is never "OK".
func (p *app) nagios(cmd *cobra.Command) error {
	s, err := p.status(cmd.Context())
	var all []console.Alarm
	if err == nil && s.Apart == "" {
		ctx, cancel := context.WithTimeout(cmd.Context(), requestTimeout)
		defer cancel()
		all, err = p.client().Alarms(ctx)
	}
	if err != nil {
		return p.nagiosFailure(cmd, err)
	}
	v, text := nagiosReport(s, all)
	return nagiosExit(cmd, v, text)
}

// nagiosFailure reports UNKNOWN when the status cannot be determined.
func (p *app) nagiosFailure(cmd *cobra.Command, err error) error {
	return nagiosExit(cmd, nagiosUnknown, nagiosText(err.Error())+"\n")
}

func nagiosExit(cmd *cobra.Command, v nagiosStatus, text string) error {
	if _, err := fmt.Fprintf(cmd.OutOrStdout(), "POLLUX %v - %s", v, text); err != nil {
		return err
	}
	cmd.Root().SetErr(io.Discard) // Icinga shows stderr too, and the usage hint for our own exit code 2 would be wrong
	if v == nagiosOK {
		return nil
	}
	return &exitError{code: int(v)}
}

// outranks reports whether alarm a is reported before than. At equal severity an unacknowledged alarm comes first, so
// that the first line changes when something new happens.
func outranks(a, than *console.Alarm) bool {
	if a.Severity != than.Severity {
		return a.Severity == alarms.Critical
	}
	return a.Acknowledged == nil && than.Acknowledged != nil
}

// nagiosText shortens a text to one line and replaces "|", which starts the performance data.
func nagiosText(s string) string {
	return strings.ReplaceAll(textfmt.Short(s, maxNagiosLineBytes), "|", "/")
}

// nagiosReport returns the plugin's status and output: one line with the worst problem and the performance data, then a
// line for each alarm.
func nagiosReport(s *console.ClusterStatus, all []console.Alarm) (v nagiosStatus, text string) {
	if s.Apart != "" {
		return nagiosCritical, nagiosText(s.Apart) + "\n"
	}
	wanted, down, unprotected := 0, 0, 0
	risk := atRisk(s)
	for i := range s.Guests {
		g := &s.Guests[i]
		if readiness.ShouldSurvive(&g.Assignment) {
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
	critical, warnings := 0, 0
	var first *console.Alarm // the alarm for the first line
	var lines strings.Builder
	left := 0
	for i := range all {
		a := &all[i]
		if a.Severity == alarms.Critical {
			critical++
		} else {
			warnings++
		}
		if first == nil || outranks(a, first) {
			first = a
		}
	}
	for _, a := range alarms.Fold(all) {
		word := "careful"
		if a.Severity == alarms.Critical {
			word = "ACT NOW"
		}
		line := word + ": " + nagiosText(a.Text)
		if a.Acknowledged != nil {
			line += " (acknowledged by " + nagiosText(strings.TrimPrefix(a.Acknowledged.By, "user:")) + ")"
		}
		if a.Remedy != "" {
			line += ". To do: " + nagiosText(a.Remedy)
		}
		if lines.Len()+len(line) > maxNagiosDetailBytes {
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
	if err := checkStatus(s); err != nil && len(all) == 0 { // the status was fetched just before the alarms
		worst, warnings = strings.SplitN(err.Error(), "\n", 2)[0], 1
		if errors.Is(err, &console.Error{Code: console.CodeNoQuorum}) {
			critical, warnings = 1, 0
		}
	}
	switch {
	case critical > 0:
		v = nagiosCritical
	case warnings > 0:
		v = nagiosWarning
	default:
		worst = s.Sentence
		if worst == "" {
			worst = "no active alarms"
		}
	}
	more := ""
	if n := critical + warnings; n > 1 {
		more = fmt.Sprintf(" (and %d more)", n-1)
	}
	return v, fmt.Sprintf("%s%s | alarms_act=%d;;0;0 alarms_careful=%d;0;;0 guests=%d;;;0 guests_down=%d;;0;0 guests_unprotected=%d;0;;0 voters=%d;;;0;%d\n%s",
		nagiosText(worst), more, critical, warnings, wanted, down, unprotected, s.Quorum.Reachable, s.Quorum.Voters, lines.String())
}
