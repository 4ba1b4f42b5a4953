package main

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/pollux-ha/pollux/cluster/health/readiness"
	"github.com/pollux-ha/pollux/cluster/raftstate"
	"github.com/pollux-ha/pollux/console"
	"github.com/pollux-ha/pollux/internal/release"
	"github.com/pollux-ha/pollux/internal/textfmt"
	"github.com/pollux-ha/pollux/internal/throttle"
)

// upgradePlan describes the progress of an upgrade and its next step.
type upgradePlan struct {
	Version string          `json:"version"` // the target: this binary's version
	Members []upgradeMember `json:"members"` // in upgrade order
	Guests  []outdatedGuest `json:"guests"`  // those with processes of the previous version
	// Waits lists the reasons to delay the next step.
	Waits []string `json:"waits"`
	Next  string   `json:"next"` // the next step as text; empty if nothing is left to do
	// Command is the command for the next step, to be run on the member On.
	Command string `json:"command,omitempty"`
	On      string `json:"on,omitempty"`
}

type upgradeMember struct {
	Name    string `json:"name"`
	Role    string `json:"role"`
	Version string `json:"version"`
	Done    bool   `json:"done"`
}

type outdatedGuest struct {
	Name  string   `json:"name"`
	Hosts []string `json:"hosts"`
}

// planUpgrade returns the remaining steps of an upgrade to version. The witness comes first, because it affects no
// guest. The hosts follow, those with the fewest running guests first.
func planUpgrade(s *console.ClusterStatus, version string) *upgradePlan {
	p := &upgradePlan{Version: version, Members: []upgradeMember{}, Guests: []outdatedGuest{}, Waits: []string{}}
	running := map[string]int{}
	for _, g := range s.Guests {
		running[g.Primary]++
		if hosts := outdatedHosts(&g); len(hosts) > 0 {
			p.Guests = append(p.Guests, outdatedGuest{g.Name, hosts})
		}
		// A guest without a second host never gets a replica.
		if a := &g.Assignment; readiness.IsAtRisk(a, g.State) && !readiness.IsAlone(a) {
			p.Waits = append(p.Waits, fmt.Sprintf("guest %s is %s", g.Name, g.State))
		}
	}
	for _, m := range s.Members {
		p.Members = append(p.Members, upgradeMember{Name: m.Name, Role: m.Role, Version: release.Name(m.Version), Done: m.Version == version})
		if m.State != "alive" {
			p.Waits = append(p.Waits, fmt.Sprintf("%s is not responding", m.Name))
		}
	}
	if !s.Quorum.Healthy || s.Quorum.Tolerates == 0 && len(s.Members) > 1 {
		p.Waits = append(p.Waits, fmt.Sprintf("%d of %d voters are reachable and quorum requires %d: none can be restarted", s.Quorum.Reachable, s.Quorum.Voters, s.Quorum.Needed))
	}
	slices.SortStableFunc(p.Members, func(a, b upgradeMember) int {
		weight := func(m upgradeMember) int {
			if m.Role == "witness" {
				return -1
			}
			return running[m.Name]
		}
		return weight(a) - weight(b)
	})
	i := slices.IndexFunc(p.Members, func(m upgradeMember) bool { return !m.Done })
	switch {
	case i >= 0:
		m := p.Members[i]
		p.On, p.Command = m.Name, "systemctl restart pollux"
		p.Next = fmt.Sprintf("on %s install version %s: the package restarts the daemon; otherwise run `systemctl restart pollux`", m.Name, version)
	case len(p.Guests) > 1:
		p.On, p.Command = s.Host, "pollux guest renew --all"
		p.Next = "`pollux guest renew --all` upgrades the running guests one at a time"
	case len(p.Guests) > 0:
		p.On, p.Command = s.Host, "pollux guest renew "+textfmt.Shell(p.Guests[0].Name)
		p.Next = fmt.Sprintf("`pollux guest renew %s` upgrades the running guest", textfmt.Shell(p.Guests[0].Name))
	}
	return p
}

func (p *app) upgradeCommand() *cobra.Command {
	return commandGroup("upgrade", "Plan or run a rolling upgrade of the cluster", "",
		p.upgradeRunCommand(),
		p.withOutput(&cobra.Command{
			Use:   "plan",
			Short: "Show upgrade progress and the next step",
			Long: `Lists the members whose version differs from this program's, the order in which to update them, the guests still running
the previous version, and the next step. Run it from the new version after each step. Nothing is changed.

The exit code is 5 while the next step is blocked, for example by an unprotected guest.`,
			Args: cobra.NoArgs,
			RunE: func(cmd *cobra.Command, _ []string) error {
				s, err := p.status(cmd.Context())
				if err != nil {
					return err
				}
				plan := planUpgrade(s, binaryVersion())
				if err := p.write(cmd.OutOrStdout(), plan, func(w io.Writer) { showUpgrade(w, plan) }); err != nil {
					return err
				}
				if len(plan.Waits) > 0 && plan.Next != "" {
					return &exitError{code: exitUnprotected}
				}
				return nil
			},
		}))
}

func showUpgrade(w io.Writer, p *upgradePlan) {
	rows := [][]string{{"MEMBER", "ROLE", "VERSION", "UPGRADED"}}
	for _, m := range p.Members {
		rows = append(rows, []string{m.Name, m.Role, m.Version, map[bool]string{true: "yes", false: "no"}[m.Done]})
	}
	table(w, rows)
	for _, g := range p.Guests {
		fmt.Fprintf(w, "guest %s still runs the previous version on %s\n", g.Name, strings.Join(g.Hosts, " and "))
	}
	if p.Next == "" {
		fmt.Fprintf(w, "\nAll members and guests run version %s.\n", p.Version)
		return
	}
	for _, why := range p.Waits {
		fmt.Fprintf(w, "WAIT: %s\n", why)
	}
	fmt.Fprintf(w, "\n%s: %s\n", map[bool]string{true: "Next, once no longer blocked", false: "Next"}[len(p.Waits) > 0], p.Next)
}

func (p *app) guestRenewCommand() *cobra.Command {
	var o mutationFlags
	var all bool
	cmd := p.mutation("renew", "Upgrade a running guest to the installed Pollux version", `Replaces the replica process, switches over, replaces the other process, and returns the guest to its original host. The
guest keeps running but has one copy while each new replica compares its recent disk writes. You can interrupt the command and run it
again.

A running backup, snapshot, export or drill of the guest is awaited first. With --all, each guest is renewed once the
previous one is protected again. Guests that can't be renewed now are skipped and listed, with exit code 5 or 9.`, &o, true,
		func(ctx context.Context, cmd *cobra.Command, name string) (*console.Guest, error) {
			return p.renewGuest(ctx, cmd, name, o)
		})
	cmd.Flags().BoolVar(&all, "all", false, "renew all outdated guests, one at a time")
	named, one := cmd.Args, cmd.RunE
	cmd.Args = func(cmd *cobra.Command, args []string) error {
		switch {
		case !all:
			return named(cmd, args)
		case len(args) > 0:
			return usagef("specify either a guest or --all")
		case o.noWait:
			return usagef("--all waits for each guest in turn: omit --no-wait")
		}
		return nil
	}
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		if !all {
			return one(cmd, args)
		}
		return p.renewAll(cmd, o)
	}
	return cmd
}

// renewOutdated renews all outdated guests. The result is nil if it could not begin.
func (p *app) renewOutdated(cmd *cobra.Command, o mutationFlags) ([]console.Guest, error) {
	s, err := p.status(cmd.Context())
	if err != nil {
		return nil, err
	}
	for i := range s.Guests {
		g, err := awaitProcesses(cmd.Context(), &s.Guests[i], p.client().Guest)
		if err != nil {
			return nil, err
		}
		s.Guests[i] = *g
	}
	return renewInTurn(s.Guests, func(name string) (*console.Guest, error) { return p.renewGuest(cmd.Context(), cmd, name, o) })
}

func (p *app) renewAll(cmd *cobra.Command, o mutationFlags) error {
	renewed, left := p.renewOutdated(cmd, o)
	if renewed == nil {
		return left
	}
	err := p.write(cmd.OutOrStdout(), renewed, func(w io.Writer) {
		for i := range renewed {
			if o.dryRun {
				fmt.Fprint(w, "would be renewed: ")
			}
			fmt.Fprintln(w, describeGuest(&renewed[i]))
		}
		if len(renewed) == 0 && left == nil {
			fmt.Fprintln(w, "no guest runs a previous version")
		}
	})
	return cmp.Or(left, err)
}

// renewInTurn renews the outdated guests one at a time. It stops at a guest that is not protected afterwards, so that a
// fault takes down at most one guest. It skips guests that have no replica to begin with, and those for which a step is
// refused, which leaves them protected.
func renewInTurn(guests []console.Guest, renew func(name string) (*console.Guest, error)) ([]console.Guest, error) {
	renewed := []console.Guest{}
	var skipped, refused []string
	for i := range guests {
		g := &guests[i]
		if len(outdatedHosts(g)) == 0 {
			continue
		}
		if !replicated(g) {
			skipped = append(skipped, g.Name)
			continue
		}
		now, err := renew(g.Name)
		if exitCode(err) == exitRefused {
			refused = append(refused, fmt.Sprintf("guest %s was not renewed: %v", g.Name, err))
			continue
		}
		if err == nil && !replicated(now) {
			err = console.Errorf(console.CodeUnprotected, "it is %s", now.State)
		}
		if err != nil {
			return renewed, fmt.Errorf("renew guest %s: %w. The remaining guests were not changed: run the command again once it is protected%s", g.Name, err, sentences(refused))
		}
		renewed = append(renewed, *now)
	}
	if len(skipped) > 0 {
		return renewed, console.Errorf(console.CodeUnprotected, "not renewed because they have no replica: %s. Run the command again once they are protected, or stop and start them%s", strings.Join(skipped, ", "), sentences(refused))
	}
	if len(refused) > 0 {
		return renewed, console.Errorf(console.CodeRefused, "%s", strings.Join(refused, ". "))
	}
	return renewed, nil
}

// sentences formats texts to follow another sentence.
func sentences(texts []string) string { return strings.Join(append([]string{""}, texts...), ". ") }

// workInProgress names the work on a guest that a switchover or a new replica would abort, or returns "".
func workInProgress(g *console.Guest) string {
	if i := slices.IndexFunc(g.DiskJobs, func(j console.DiskJob) bool { return !j.Done }); i >= 0 {
		return "its " + g.DiskJobs[i].Kind
	}
	for _, p := range g.Processes {
		switch s := p.Status; {
		case s == nil:
		case s.Backup != nil && !s.Backup.Done:
			return "its backup"
		case s.Export != nil:
			return "its export"
		}
	}
	switch {
	case g.Backups != nil && g.Backups.Running != nil:
		return "its backup"
	case g.Drill.Running() != nil:
		return "its drill"
	case g.Move != nil && g.Move.GivenUp == "":
		return "the move of its replica"
	}
	return ""
}

// awaitIdle polls a guest until it has no workInProgress. If that outlasts a limit other than 0, the error has
// CodeRefused, because nothing was changed.
func awaitIdle(ctx context.Context, progress io.Writer, g *console.Guest, limit time.Duration, fetch func(context.Context, string) (*console.Guest, error)) (*console.Guest, error) {
	name, fresh := g.Name, true
	work, err := pollObstacle(ctx, limit, func() (_ string, err error) {
		if !fresh {
			if g, err = fetch(ctx, name); err != nil {
				return "", err
			}
		}
		fresh = false
		return workInProgress(g), nil
	}, func(work string) {
		fmt.Fprintf(progress, "%s: waiting for %s\n", textfmt.Text(name), textfmt.Text(work))
	})
	if work != "" {
		return nil, console.Errorf(console.CodeRefused, "%s is still in progress after %v, and would be aborted", work, limit)
	}
	return g, err
}

// pollObstacle calls obstacle every second until that returns "" or an error, and announces each new obstacle. It
// returns the one that remains after a limit other than 0.
func pollObstacle(ctx context.Context, limit time.Duration, obstacle func() (string, error), announce func(string)) (string, error) {
	for began, announced := time.Now(), ""; ; {
		why, err := obstacle()
		switch {
		case err != nil || why == "":
			return "", err
		case limit != 0 && time.Since(began) >= limit:
			return why, nil
		case why != announced:
			announce(why)
			announced = why
		}
		if !throttle.Sleep(ctx, time.Second) {
			return "", ctx.Err()
		}
	}
}

func replicated(g *console.Guest) bool {
	return g.Mode == raftstate.Protected || g.Mode == raftstate.ModeMirrored
}

// maxProcessPolls is how many times, a second apart, a guest is polled before its host counts as unresponsive.
const maxProcessPolls = 30

// awaitProcesses polls a replicated guest until both of its hosts have reported their processes. Otherwise a host that
// misses one request would appear to run no outdated process.
func awaitProcesses(ctx context.Context, g *console.Guest, fetch func(context.Context, string) (*console.Guest, error)) (_ *console.Guest, err error) {
	for try := 1; ; try++ {
		silent := slices.DeleteFunc([]string{g.Primary, g.Replica}, func(host string) bool {
			return slices.ContainsFunc(g.Processes, func(p console.Process) bool { return p.Host == host })
		})
		switch {
		case !replicated(g) || len(silent) == 0:
			return g, nil
		case try == maxProcessPolls:
			return nil, console.Errorf(console.CodeUnavailable, "the version of guest %s on %s is unknown because the daemon is not responding. Run the command again once it responds", g.Name, silent[0])
		}
		select {
		case <-time.After(time.Second):
		case <-ctx.Done():
			return nil, ctx.Err()
		}
		if g, err = fetch(ctx, g.Name); err != nil {
			return nil, err
		}
	}
}

// maxRenewSteps limits the steps of a renewal: two replicas and two switchovers, and a repeat of each in case a fault
// undoes it.
const maxRenewSteps = 8

func (p *app) renewGuest(ctx context.Context, cmd *cobra.Command, name string, o mutationFlags) (*console.Guest, error) {
	c, progress := p.client(), cmd.ErrOrStderr()
	g, err := c.Guest(ctx, name)
	if err != nil {
		return nil, err
	}
	home := g.Primary
	for range maxRenewSteps {
		if g, err = awaitProcesses(ctx, g, c.Guest); err != nil {
			return nil, err
		}
		hosts := outdatedHosts(g)
		due := len(hosts) > 0 || g.Primary != home && g.Replica == home
		if work := workInProgress(g); due && work != "" && o.dryRun {
			fmt.Fprintf(progress, "%s: would wait for %s\n", textfmt.Text(name), textfmt.Text(work))
		} else if due && work != "" && !o.noWait {
			if g, err = awaitIdle(ctx, progress, g, o.wait, c.Guest); err != nil {
				return nil, err
			}
			if g, err = awaitProcesses(ctx, g, c.Guest); err != nil {
				return nil, err
			}
			hosts = outdatedHosts(g)
		}
		switch {
		case slices.Contains(hosts, g.Replica) || o.dryRun && len(hosts) > 0:
			fmt.Fprintf(progress, "%s: creating a new replica on %s\n", textfmt.Text(name), textfmt.Text(g.Replica))
			g, err = c.RenewGuest(ctx, name, console.RenewGuestRequest{Operator: operator(), Wait: o.waitOption(), DryRun: o.dryRun})
		case len(hosts) > 0, g.Primary != home && g.Replica == home:
			fmt.Fprintf(progress, "%s: switching over to %s\n", textfmt.Text(name), textfmt.Text(g.Replica))
			stop := p.showMemoryCopy(ctx, progress, name)
			g, err = c.Switchover(ctx, name, console.SwitchoverRequest{Operator: operator(), Wait: o.waitOption()})
			stop()
		default:
			return g, nil
		}
		if err == nil && o.dryRun {
			g.Warnings = nil // about the work that the renewal waits for
		}
		if err != nil || o.dryRun || o.noWait {
			return g, err
		}
		warn(cmd, g.Warnings)
	}
	return g, console.Errorf(console.CodeTimeout, "guest %s still has processes of the previous version on %s; is the new version installed there?", name, strings.Join(outdatedHosts(g), " and "))
}
