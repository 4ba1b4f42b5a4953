package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"sort"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/pollux-ha/pollux/cluster/ipc"
	"github.com/pollux-ha/pollux/cluster/raftstate"
	"github.com/pollux-ha/pollux/console"
	"github.com/pollux-ha/pollux/internal/textfmt"
)

func (p *app) statusCommand() *cobra.Command {
	var watch, check, nagios bool
	var interval time.Duration
	var choice statusFilter
	// A monitoring system would take the exit code of a usage error for an alarm.
	nagiosError := func(cmd *cobra.Command, err error) error {
		if err != nil && nagios {
			return p.nagiosFailure(cmd, err)
		}
		return err
	}
	cmd := &cobra.Command{
		Use:   "status",
		Short: "Show cluster health and readiness",
		Long: `Shows failover readiness, quorum, members, guests and alarms, as seen by this member. Guest filters affect only the
guest list. The JSON output has a revision that changes with everything except counters and measurements; polling
scripts can pass it to --unless, which uses a status up to a second old.

With --check, the exit code is the first of these that applies:

   4  no quorum, or this machine is no longer a valid member
   5  a guest that should run is down, or a single member failure would stop it
  14  a member has low disk space, a slow disk, high CPU or memory use, an unwritable event log, a wrong clock or a
      different version

With --nagios it acts as a plugin for Nagios, Icinga or Checkmk. The exit code is 0 for no alarms, 1 if all alarms can
wait, 2 if one needs immediate action, and 3 if the state is unknown.`,
		Args: func(cmd *cobra.Command, args []string) error { return nagiosError(cmd, cobra.NoArgs(cmd, args)) },
		PersistentPreRunE: func(cmd *cobra.Command, args []string) error {
			return nagiosError(cmd, cmd.Root().PersistentPreRunE(cmd, args))
		},
		RunE: func(cmd *cobra.Command, _ []string) error {
			if interval < 50*time.Millisecond {
				return nagiosError(cmd, usagef("--interval %v: must be at least 50ms", interval))
			}
			if err := choice.check(cmd, watch, check || nagios); err != nil {
				return nagiosError(cmd, err)
			}
			if nagios {
				if watch || p.output != formatTable {
					return p.nagiosFailure(cmd, errors.New("--nagios cannot be combined with --watch or --output"))
				}
				return p.nagios(cmd)
			}
			if !watch {
				s, err := p.filteredStatus(cmd.Context(), choice)
				if err != nil {
					return err
				}
				if s == nil {
					return p.showUnchanged(cmd.OutOrStdout(), choice.unless)
				}
				if err := p.write(cmd.OutOrStdout(), s, func(w io.Writer) { statusTable(w, s) }); err != nil || !check {
					return err
				}
				return checkStatus(s)
			}
			return p.watch(cmd, interval, choice)
		},
	}
	cmd.SetFlagErrorFunc(nagiosError)
	choice.flags(cmd)
	cmd.Flags().BoolVarP(&watch, "watch", "w", false, "refresh until Ctrl-C; on a terminal, fits one screen with guests that need attention first")
	cmd.Flags().DurationVar(&interval, "interval", time.Second, "with --watch: refresh interval")
	cmd.Flags().BoolVar(&check, "check", false, "fail if something needs attention")
	cmd.Flags().BoolVar(&nagios, "nagios", false, "use the output format and exit codes of a monitoring plugin")
	return p.withOutput(cmd)
}

func (p *app) status(ctx context.Context) (*console.ClusterStatus, error) {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	return p.client().Status(ctx)
}

func checkStatus(s *console.ClusterStatus) error {
	if s.Apart != "" {
		return console.Errorf(console.CodeNoQuorum, "%s", s.Apart)
	}
	if s.Quorum.Voters == 0 && s.Quorum.Needed > 0 {
		return console.Errorf(console.CodeNoQuorum, "%s is joining the cluster and has no contact with the other members yet", s.Host)
	}
	if !s.Quorum.Healthy {
		return console.Errorf(console.CodeNoQuorum, "no quorum: %d of %d voters are reachable", s.Quorum.Reachable, s.Quorum.Voters)
	}
	risk := atRisk(s)
	for _, g := range s.Guests {
		if risk[g.Name] {
			return console.Errorf(console.CodeUnprotected, "%s", strings.Join(append([]string{describeGuest(&g)}, remedies(&g)...), "\nto do: "))
		}
	}
	if len(s.Troubles) > 0 {
		return &exitError{code: exitMemberProblem, err: errors.New(strings.Join(s.Troubles, "\n"))}
	}
	return nil
}

// atRisk returns the guests that, according to the daemon, do not run as they should or would not survive the loss of
// one member.
func atRisk(s *console.ClusterStatus) map[string]bool {
	risk := map[string]bool{}
	for _, name := range s.AtRisk {
		risk[name] = true
	}
	return risk
}

func statusTable(w io.Writer, s *console.ClusterStatus) {
	leader := s.Leader
	if leader == "" {
		leader = "none"
	}
	health := "healthy"
	if !s.Quorum.Healthy {
		health = "NO QUORUM"
	}
	if s.Apart != "" {
		fmt.Fprintf(w, "cluster %s: %s IS NOT PARTICIPATING\nALARM: %s\n", s.Cluster, s.Host, s.Apart)
		return
	}
	if s.Quorum.Voters == 0 && s.Quorum.Needed > 0 {
		fmt.Fprintf(w, "cluster %s: %s is joining and has no contact with the other members yet\n", s.Cluster, s.Host)
		return
	}
	statusIncidents(w, s)
	fmt.Fprintln(w, s.Sentence)
	fmt.Fprintf(w, "cluster %s, seen from %s: %s, %d of %d voters reachable (%d needed), leader %s\n",
		s.Cluster, s.Host, health, s.Quorum.Reachable, s.Quorum.Voters, s.Quorum.Needed, leader)
	if s.Forecast != nil {
		fmt.Fprintln(w, s.Forecast.Sentence)
	}
	if len(s.Behind) > 0 {
		are := map[bool]string{true: "is", false: "are"}[len(s.Behind) == 1]
		fmt.Fprintf(w, "cluster level %d until %s %s upgraded\n", s.Level, strings.Join(s.Behind, ", "), are)
	}
	fmt.Fprintln(w)
	memberTable(w, s.Members)
	fmt.Fprintln(w)
	guestTable(w, s.Guests)
	describePage(w, s)
	if len(s.WithoutBackupPlan) > 0 {
		fmt.Fprintln(w, "no backup plan:", textfmt.Some(s.WithoutBackupPlan, 8))
	}
	for _, g := range s.Guests {
		if hosts := outdatedHosts(&g); len(hosts) > 0 {
			fmt.Fprintf(w, "guest %s still runs the previous version on %s\n", g.Name, strings.Join(hosts, " and "))
		}
		if g.Move != nil {
			fmt.Fprintf(w, "guest %s: %s\n", g.Name, textfmt.Text(g.Move.Text()))
		}
	}
	for _, m := range s.Members {
		if m.MaintenanceWindow != nil {
			fmt.Fprintln(w, describeWindow(m.Name, m.MaintenanceWindow))
		}
		if m.Maintenance != nil {
			fmt.Fprintf(w, "%s is %s\n", m.Name, describeMaintenance(m.Maintenance))
		}
		for _, f := range m.FileSystems {
			if f.PromisedBytes > f.FreeBytes {
				fmt.Fprintf(w, "guest disks on %s can still grow by %s, and %s has %s free\n", m.Name, bytesText(f.PromisedBytes), f.Path, bytesText(f.FreeBytes))
			}
		}
	}
	for _, a := range headlines(s) {
		fmt.Fprintln(w, "ALARM:", a)
	}
}

// headlines returns the alarms, with one line for many guests that share a cause.
func headlines(s *console.ClusterStatus) []string {
	if s.Headlines == nil { // a daemon that is not participating in the cluster reports only alarms
		return s.Alarms
	}
	return s.Headlines
}

func guestTable(w io.Writer, guests []console.Guest) {
	rows := [][]string{{"NAME", "STATE", "PRIMARY", "REPLICA", "TERM", "EPOCH", "ON THE WIRE", "DETAIL"}}
	for _, g := range guests {
		epoch, wire := "", ""
		if s := primaryStatus(&g); s != nil {
			epoch, wire = fmt.Sprint(s.EpochAcked), bytesText(s.WireBytes)
		}
		rows = append(rows, []string{g.Name, g.State, g.Primary, g.Replica, fmt.Sprint(g.Term), epoch, wire, g.Detail})
	}
	if slices.ContainsFunc(guests, func(g console.Guest) bool { return len(g.Addresses) > 0 }) {
		last := len(rows[0]) - 1
		rows[0] = slices.Insert(rows[0], last, "IP")
		for i, g := range guests {
			rows[i+1] = slices.Insert(rows[i+1], last, g.IPSummary())
		}
	}
	if slices.ContainsFunc(guests, func(g console.Guest) bool { return len(g.Tags) > 0 }) {
		last := len(rows[0]) - 1 // the last column is a sentence, and stays last
		rows[0] = slices.Insert(rows[0], last, "TAGS")
		for i, g := range guests {
			rows[i+1] = slices.Insert(rows[i+1], last, strings.Join(g.Tags, ","))
		}
	}
	table(w, rows)
}

// outdatedHosts returns the hosts on which a guest's process runs the previous version.
func outdatedHosts(g *console.Guest) (hosts []string) {
	for _, p := range g.Processes {
		if p.Outdated && !slices.Contains(hosts, p.Host) {
			hosts = append(hosts, p.Host)
		}
	}
	return hosts
}

// primaryStatus returns the last status that the primary's process reported, or nil.
func primaryStatus(g *console.Guest) *ipc.Status {
	for _, p := range g.Processes {
		if p.Status != nil && p.Status.Role == ipc.RolePrimary && p.Host == g.Primary {
			return p.Status
		}
	}
	return nil
}

func guestDetails(w io.Writer, g *console.Guest) {
	fmt.Fprintln(w, describeGuest(g))
	for _, remedy := range remedies(g) {
		fmt.Fprintln(w, "  to do:", remedy)
	}
	fmt.Fprintf(w, "  desired state: %s; current disk: %s; hosts: %s\n", g.Desired, dash(g.CurrentDisk), strings.Join(g.Spec.Hosts, ", "))
	if g.Pool != nil {
		fmt.Fprintf(w, "  in the pool: %s\n", g.Pool)
	}
	if g.Move != nil {
		fmt.Fprintln(w, " ", textfmt.Text(g.Move.Text()))
	}
	for _, c := range g.OldCopies {
		fmt.Fprintf(w, "  old disk copy, safe to delete: %s on %s\n", c.Path, c.Host)
	}
	from := "kernel " + g.Spec.Kernel
	if g.Spec.Firmware != "" {
		from = "firmware " + g.Spec.Firmware
		if t := g.Spec.Trust; t.SecureBoot || t.TPM {
			from += " with " + t.Description()
		}
		if g.Spec.BootDisk != nil {
			from += fmt.Sprint(", boot disk ", *g.Spec.BootDisk)
		}
	}
	fmt.Fprintf(w, "  %d vCPUs, %s memory, %d disks, %d NICs, %s\n",
		g.Spec.CPUs, bytesText(g.Spec.MemoryBytes), len(g.Spec.Disks), len(g.Spec.Nets), from)
	for i, d := range g.Spec.Disks {
		details := ""
		if d.OnNamedStorage() {
			details = ", storage " + textfmt.Text(d.Storage)
		}
		if id := g.Spec.DiskID(i); int(id) != i {
			details += ", file " + id.Name() + ".raw"
		}
		if details != "" || d.Bus != "" {
			fmt.Fprintf(w, "  disk %d: %s on %s%s\n", i, bytesText(d.SizeBytes), textfmt.Text(string(cmp.Or(d.Bus, raftstate.BusVirtio))), details)
		}
	}
	if id := g.Spec.NextDiskID; id != 0 {
		fmt.Fprintf(w, "  the next new disk gets the file %s.raw\n", id.Name())
	}
	for i, n := range g.Spec.Nets {
		fmt.Fprintln(w, " ", textfmt.Text(describeNIC(i, n, g.IPs(i))))
	}
	if c := g.CPU; c != nil {
		fmt.Fprintln(w, " ", describeCPU(c))
	}
	for _, sentence := range g.Lockstep() {
		fmt.Fprintln(w, " ", textfmt.Text(sentence))
	}
	drillDetails(w, g.Drill)
	exportDetails(w, g.Exported())
	for _, p := range g.Processes {
		fmt.Fprintf(w, "\nprocess %d on %s (%s)", p.PID, p.Host, p.Incarnation)
		if p.Outdated {
			fmt.Fprint(w, ", previous version")
		}
		s := p.Status
		if s == nil {
			fmt.Fprintln(w, ": no status reported yet")
			continue
		}
		fmt.Fprintf(w, ": %s, %s, term %d\n", s.Role, s.Mode, s.Term)
		if s.Detail != "" {
			fmt.Fprintln(w, " ", s.Detail)
		}
		fmt.Fprintf(w, "  epochs: %d captured, %d acknowledged, %d durable; %d total\n", s.EpochCaptured, s.EpochAcked, s.EpochDurable, s.Epochs)
		fmt.Fprintf(w, "  dirtied %s, on the wire %s, frames released %d, held %d\n",
			bytesText(s.DirtyBytes), bytesText(s.WireBytes), s.FramesReleased, s.FramesHeld)
		if misses := s.Sent.CacheMisses; misses > 0 {
			fmt.Fprintf(w, "  delta cache misses: %d (%.1f%% of dirty pages)\n", misses, 100*float64(misses)/float64(max(s.DirtyPages, misses)))
		}
		for _, l := range s.Links {
			fmt.Fprintln(w, " ", describeLink(&l))
		}
		if s.Confinement != "" {
			fmt.Fprintf(w, "  confinement: %s\n", s.Confinement)
		}
		for _, d := range s.DiskDamage {
			fmt.Fprintln(w, " ", d)
		}
		for _, d := range s.SuspectDisks {
			fmt.Fprintf(w, "  disk %d is suspect: %d reads failed, %d served by the replica; last error: %s\n", d.Disk, d.Errors, d.Healed, d.Reason)
		}
		if s.Balloon != nil {
			fmt.Fprintln(w, " ", describeBalloon(s.Balloon))
		}
		if s.SyncTotal > 0 {
			fmt.Fprintf(w, "  synchronized %s of %s%s\n", bytesText(s.SyncDone), bytesText(s.SyncTotal), s.Sync.Pace())
		}
		if s.Filled != "" {
			fmt.Fprintf(w, "  the replica's disks were synchronized %s\n", s.Filled)
		}
		rows := [][]string{{"  PHASE", "P50 µs", "P90 µs", "P99 µs", "MAX µs", "SAMPLES"}}
		names := make([]string, 0, len(s.TimingsUs))
		for name := range s.TimingsUs {
			names = append(names, name)
		}
		sort.Strings(names)
		for _, name := range names {
			t := s.TimingsUs[name]
			rows = append(rows, []string{"  " + name, fmt.Sprintf("%.0f", t.P50), fmt.Sprintf("%.0f", t.P90), fmt.Sprintf("%.0f", t.P99), fmt.Sprintf("%.0f", t.Max), fmt.Sprint(t.Samples)})
		}
		if len(rows) > 1 {
			table(w, rows)
		}
	}
}

// remedies returns what the operator should do about a guest, the most urgent first.
func remedies(g *console.Guest) (all []string) {
	for _, r := range g.Reasons {
		if r.Remedy != "" && !slices.Contains(all, r.Remedy) {
			all = append(all, r.Remedy)
		}
	}
	return all
}

func describeLink(l *ipc.Link) string {
	s := fmt.Sprintf("link to %s: %s", l.Address, l.State)
	if l.Used {
		s += ", in use"
	}
	if l.RTTUs > 0 {
		s += fmt.Sprintf(", round trip %.0f µs", l.RTTUs)
	}
	if l.Detail != "" {
		s += " (" + l.Detail + ")"
	}
	return s
}

func dash(s string) string {
	if s == "" {
		return "-"
	}
	return s
}
