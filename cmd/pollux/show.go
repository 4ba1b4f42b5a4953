package main

import (
	"context"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/pollux-ha/pollux/cluster/health"
	"github.com/pollux-ha/pollux/cluster/health/readiness"
	"github.com/pollux-ha/pollux/console"
	"github.com/pollux-ha/pollux/internal/textfmt"
)

// shownGuest is the output of `pollux guest show`.
type shownGuest struct {
	Readiness readiness.Guest `json:"readiness"`
	Alarms    []console.Alarm `json:"alarms"`
	Guest     *console.Guest  `json:"guest"`
	note      string          // the guest's note, with its newlines intact
}

func (p *app) guestShowCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "show NAME",
		Short: "Show a guest's failover readiness and alarms",
		Long: `Shows whether a failover would succeed now, what prevents it and how to fix that, and the alarms of the guest and its
hosts. For process statistics, use "pollux guest status".`,
		Args:              cobra.ExactArgs(1),
		ValidArgsFunction: p.completeGuests,
		RunE: withRequestTimeout(func(ctx context.Context, cmd *cobra.Command, args []string) error {
			g, err := p.client().Guest(ctx, args[0])
			if err != nil {
				return err
			}
			r, err := p.client().Readiness(ctx)
			if err != nil {
				return err
			}
			all, err := p.client().Alarms(ctx)
			if err != nil {
				return err
			}
			s := &shownGuest{Guest: g, note: g.Note, Alarms: slices.DeleteFunc(all, func(a console.Alarm) bool { return a.Guest != g.Name })}
			if i := slices.IndexFunc(r.Guests, func(o readiness.Guest) bool { return o.Name == g.Name }); i >= 0 {
				s.Readiness = r.Guests[i]
			}
			return p.write(cmd.OutOrStdout(), s, func(w io.Writer) { showGuest(w, s) })
		}),
	}
	return p.withOutput(cmd)
}

func showGuest(w io.Writer, s *shownGuest) {
	g := s.Guest
	line := fmt.Sprintf("guest %s is %s.", g.Name, g.State)
	if more := s.Readiness.Sentence; more != fmt.Sprintf("It is %s.", g.State) {
		line += " " + more
	}
	fmt.Fprintln(w, strings.TrimSpace(line))
	showLabels(w, g.Tags, s.note)
	showDiskJobs(w, g.DiskJobs)
	showReasons(w, "preventing protection", s.Readiness.Reasons)
	showReasons(w, "other problems", s.Readiness.Cautions)
	if plugs := g.Assignment.PendingHotplugs(bytesText); len(plugs) > 0 {
		fmt.Fprintln(w, "pending hot plug:", textfmt.Text(strings.Join(plugs, ", ")))
	}
	if waits := g.Assignment.AfterHotplug().PendingChanges(bytesText); len(waits) > 0 {
		fmt.Fprintln(w, "pending until the next stop and start:", textfmt.Text(strings.Join(waits, ", ")))
	}
	fmt.Fprintln(w)
	rows := [][]string{{"HOST", "ROLE", "PROCESS"}}
	for _, host := range g.Spec.Hosts {
		role := "-"
		switch {
		case host == g.Primary && health.IsDown(g.State):
			role = "last primary"
		case host == g.Primary:
			role = "primary"
		case host == g.Replica:
			role = "replica"
		case host == g.CurrentDisk, host == g.Assignment.SecondDisk():
			role = "newest disk copy"
		}
		process := "none"
		if i := slices.IndexFunc(g.Processes, func(p console.Process) bool { return p.Host == host }); i >= 0 {
			process = fmt.Sprint(g.Processes[i].PID)
		}
		rows = append(rows, []string{host, role, process})
	}
	table(w, rows)
	showAlarms(w, s.Alarms)
}

// shownHost is the output of `pollux host show`.
type shownHost struct {
	Readiness readiness.Host  `json:"readiness"`
	Loss      readiness.Loss  `json:"loss"`
	Alarms    []console.Alarm `json:"alarms"`
	Member    console.Member  `json:"member"`
	// Runs lists the guests that run on the host, and Holds those that have their replica there. Down lists those that
	// last ran there and now run nowhere.
	Runs  []string `json:"runs"`
	Holds []string `json:"holds"`
	Down  []string `json:"down,omitempty"`
}

func (p *app) hostShowCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "show NAME",
		Short: "Show a member's status and whether it can be powered off",
		Long: `Shows the host's guests and alarms, which guests would move if it were shut down now, and the impact of a sudden
failure. NAME can also be the witness.`,
		Args:              cobra.ExactArgs(1),
		ValidArgsFunction: p.completeMembers,
		RunE: withRequestTimeout(func(ctx context.Context, cmd *cobra.Command, args []string) error {
			st, err := p.client().Status(ctx)
			if err != nil {
				return err
			}
			r, err := p.client().Readiness(ctx)
			if err != nil {
				return err
			}
			all, err := p.client().Alarms(ctx)
			if err != nil {
				return err
			}
			s, err := hostOf(args[0], st, r, all)
			return p.respond(cmd, s, err, func(w io.Writer) { showHost(w, s) })
		}),
	}
	return p.withOutput(cmd)
}

// hostOf collects what is known about one member.
func hostOf(name string, st *console.ClusterStatus, r *console.Readiness, all []console.Alarm) (*shownHost, error) {
	member := findMember(st, name)
	if member == nil {
		var known []string
		for _, m := range st.Members {
			known = append(known, m.Name)
		}
		return nil, fmt.Errorf("member %q not found; the cluster has %s", name, strings.Join(known, ", "))
	}
	s := &shownHost{Member: *member, Runs: []string{}, Holds: []string{}, Alarms: slices.DeleteFunc(slices.Clone(all), func(a console.Alarm) bool { return a.Host != name })}
	for _, g := range st.Guests {
		switch {
		case name == g.Primary && health.IsDown(g.State):
			s.Down = append(s.Down, g.Name)
		case name == g.Primary:
			s.Runs = append(s.Runs, g.Name)
		case name == g.Replica:
			s.Holds = append(s.Holds, g.Name)
		}
	}
	for _, h := range r.Hosts {
		if h.Name == name {
			s.Readiness = h
		}
	}
	for _, l := range r.Losses {
		if l.Member == name {
			s.Loss = l
		}
	}
	return s, nil
}

func showHost(w io.Writer, s *shownHost) {
	m := &s.Member
	fmt.Fprintf(w, "%s %s, %s, version %s\n", m.Role, m.Name, m.State, dash(m.Version))
	if s.Readiness.Sentence != "" {
		fmt.Fprintln(w, s.Readiness.Sentence)
	}
	showReasons(w, "preventing power-off", s.Readiness.Reasons)
	fmt.Fprintln(w, s.Loss.Sentence)
	if m.MaintenanceWindow != nil {
		fmt.Fprintf(w, "The %s.\n", describeWindow(m.Name, m.MaintenanceWindow))
	}
	if m.Maintenance != nil {
		fmt.Fprintf(w, "It is %s.\n", describeMaintenance(m.Maintenance))
	}
	fmt.Fprintf(w, "\nruns: %s\nreplicas: %s\n", dash(strings.Join(s.Runs, ", ")), dash(strings.Join(s.Holds, ", ")))
	if len(s.Down) > 0 {
		fmt.Fprintf(w, "down, last ran here: %s\n", strings.Join(s.Down, ", "))
	}
	if len(m.FileSystems) > 0 {
		rows := [][]string{{"FILE SYSTEM", "FREE"}}
		for _, f := range m.FileSystems {
			rows = append(rows, []string{f.Path, bytesText(f.FreeBytes)})
		}
		table(w, rows)
	}
	showAlarms(w, s.Alarms)
}

func showAlarms(w io.Writer, all []console.Alarm) {
	for i := range all {
		fmt.Fprintln(w)
		describeAlarm(w, &all[i], time.Now())
	}
}

// showReasons lists causes, each with its remedy.
func showReasons(w io.Writer, title string, all []console.Reason) {
	if len(all) == 0 {
		return
	}
	fmt.Fprintf(w, "%s:\n", title)
	for _, r := range all {
		since := ""
		if !r.Since.IsZero() {
			since = " (since " + r.Since.String() + ")"
		}
		fmt.Fprintf(w, "  - %s%s\n", r.Text, since)
		if r.Remedy != "" {
			fmt.Fprintln(w, "    to do:", r.Remedy)
		}
	}
}
