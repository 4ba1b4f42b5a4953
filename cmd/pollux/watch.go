package main

import (
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/pollux-ha/pollux/cluster/health"
	"github.com/pollux-ha/pollux/console"
	"github.com/pollux-ha/pollux/internal/textfmt"
)

// watch shows the status until it is interrupted. An unresponsive daemon is shown as part of the status and does not
// end the watch.
func (p *app) watch(cmd *cobra.Command, interval time.Duration, choice statusFilter) error {
	ctx, w := cmd.Context(), cmd.OutOrStdout()
	tick := time.NewTicker(interval)
	defer tick.Stop()
	s := screen{w: w, rows: rows}
	if p.output == formatTable && rows(w) > 0 {
		s.open()
		defer s.close()
	}
	for {
		st, err := p.filteredStatus(ctx, choice)
		if ctx.Err() != nil {
			return nil
		}
		if err := p.showStatusOnce(cmd, &s, st, err); err != nil {
			return err
		}
		select {
		case <-tick.C:
		case <-ctx.Done():
			return nil
		}
	}
}

// showStatusOnce prints one status, or the error from fetching it.
func (p *app) showStatusOnce(cmd *cobra.Command, s *screen, st *console.ClusterStatus, err error) error {
	w := cmd.OutOrStdout()
	switch {
	case p.output != formatTable && err != nil:
		fmt.Fprintln(cmd.ErrOrStderr(), "pollux:", textfmt.Lines(err.Error()))
		return nil
	case p.output != formatTable:
		if p.output == formatYAML {
			fmt.Fprintln(w, "---")
		}
		return p.write(w, st, nil)
	}
	now := time.Now().Format(time.TimeOnly)
	var page strings.Builder
	switch {
	case err != nil:
		fmt.Fprintf(&page, "%s\n\n%s\n", now, textfmt.Lines(err.Error()))
	case s.isOpen:
		if err := writePage(&page, st, func(w io.Writer) { watchPage(w, st, now, s.rows(s.w)) }); err != nil {
			return err
		}
	default:
		fmt.Fprintf(&page, "%s\n\n", now)
		if err := writePage(&page, st, func(w io.Writer) { statusTable(w, st) }); err != nil {
			return err
		}
	}
	if s.isOpen {
		return s.draw(page.String())
	}
	_, err = io.WriteString(w, page.String())
	return err
}

// screen is a terminal on which each page replaces the previous one.
type screen struct {
	w      io.Writer
	rows   func(io.Writer) int
	isOpen bool
}

const (
	hideCursor, showCursor = "\x1b[?25l", "\x1b[?25h"
	cutLines, wrapLines    = "\x1b[?7l", "\x1b[?7h"
	home, clearScreen      = "\x1b[H", "\x1b[2J"
	clearLine, clearBelow  = "\x1b[K", "\x1b[J"
)

func (s *screen) open() {
	s.isOpen = true
	fmt.Fprint(s.w, hideCursor+cutLines+home+clearScreen)
}

func (s *screen) close() { fmt.Fprint(s.w, wrapLines+showCursor) }

// draw overwrites the previous page line by line in a single write, so that the screen does not flicker. The terminal
// truncates long lines.
func (s *screen) draw(page string) error {
	lines := strings.Split(strings.TrimRight(page, "\n"), "\n")
	if limit := max(1, s.rows(s.w)-1); len(lines) > limit { // the last line is for the cursor
		lines = lines[:limit]
	}
	_, err := io.WriteString(s.w, home+strings.Join(lines, clearLine+"\n")+clearLine+"\n"+clearBelow)
	return err
}

// rows returns the height of w, or 0 if w is not a terminal.
func rows(w io.Writer) int {
	size := terminalSize(w)
	if size == nil {
		return 0
	}
	if size.Row == 0 {
		return 24 // a serial line reports no size
	}
	return int(size.Row)
}

// watchPage prints the status for a screen of the given height, with the most important parts first. Entries that do
// not fit are counted.
func watchPage(w io.Writer, s *console.ClusterStatus, now string, height int) {
	if len(s.Incidents) > 0 {
		fmt.Fprintf(w, "INCIDENT %s: %s\n", s.Incidents[0].ID, s.Incidents[0].Summary(incidentTime))
		height--
	}
	fmt.Fprintf(w, "%s  %s\n", now, s.Sentence)
	if s.Apart != "" {
		fmt.Fprintln(w, "ALARM:", s.Apart)
		return
	}
	quorum := fmt.Sprintf("%d of %d voters reachable, leader %s", s.Quorum.Reachable, s.Quorum.Voters, dash(s.Leader))
	if !s.Quorum.Healthy {
		quorum = "NO QUORUM: " + quorum
	}
	fmt.Fprintf(w, "%s, seen from %s\n", quorum, s.Host)
	lines := height - 3 // two header lines and the cursor's line
	lines -= showList(w, "alarms", headlines(s), min(lines/3, lines-8), func(a string) string { return "ALARM: " + a })

	rows := [][]string{{"MEMBER", "ROLE", "STATE", "VOTER", "VERSION"}}
	for _, m := range s.Members {
		voter := map[bool]string{true: "yes", false: "no"}[m.Voter]
		if m.Leader {
			voter = "leader"
		}
		rows = append(rows, []string{m.Name, m.Role, m.State, voter, m.Version})
	}
	lines -= showTruncated(w, "members", rows, lines/2)

	guests := slices.Clone(s.Guests)
	slices.SortStableFunc(guests, func(a, b console.Guest) int { return urgency(&a) - urgency(&b) })
	rows = [][]string{{"GUEST", "STATE", "PRIMARY", "REPLICA", "DETAIL"}}
	for _, g := range guests {
		rows = append(rows, []string{g.Name, g.State, g.Primary, g.Replica, g.Detail})
	}
	showTruncated(w, "guests", rows, lines)
}

// urgency is a sort key that puts guests that are down first, then unprotected guests, and last those that are not
// meant to run.
func urgency(g *console.Guest) int {
	switch {
	case health.IsOutage(g.State):
		return 0
	case health.IsInactive(g.State):
		return 3
	case !health.AsConfigured(&g.Assignment, g.State):
		return 1
	}
	return 2
}

// showList prints an empty line and as many texts as fit in the given number of lines. It returns the number of lines
// used.
func showList(w io.Writer, what string, all []string, lines int, line func(string) string) int {
	if len(all) == 0 || lines < 2 {
		return 0
	}
	fmt.Fprintln(w)
	for i, text := range all {
		if i == lines-2 && len(all) > lines-1 {
			fmt.Fprintf(w, "… and %d more %s\n", len(all)-i, what)
			return i + 2
		}
		fmt.Fprintln(w, line(text))
	}
	return len(all) + 1
}

// showTruncated prints an empty line and as much of a table as fits in the given number of lines. It returns the number
// of lines used.
func showTruncated(w io.Writer, what string, rows [][]string, lines int) int {
	if lines < 3 || len(rows) < 2 {
		return 0
	}
	fmt.Fprintln(w)
	left := 0
	if len(rows) > lines-1 {
		left = len(rows) - (lines - 2)
		rows = rows[:lines-2]
	}
	table(w, rows)
	if left > 0 {
		fmt.Fprintf(w, "… and %d more %s\n", left, what)
		return lines
	}
	return len(rows) + 1
}
