package main

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/pollux-ha/pollux/console"
)

func (p *app) placementCommand() *cobra.Command {
	cmd := commandGroup("placement", "Check failover capacity and manage automatic placement", "")
	cmd.AddCommand(p.withOutput(&cobra.Command{
		Use:   "plan",
		Short: "Show failover capacity and recommended moves",
		Long: `Shows each host's allocated memory, which guests would be left without a replica if it failed, and how much capacity to
add. Pending steps to place and balance the guests in the pool are listed with their reasons. Nothing is changed.`,
		Args: cobra.NoArgs,
		RunE: withRequestTimeout(func(ctx context.Context, cmd *cobra.Command, _ []string) error {
			plan, err := p.client().Placement(ctx)
			return p.respond(cmd, plan, err, func(w io.Writer) { showPlacement(w, plan) })
		}),
	}))
	cmd.AddCommand(p.placementSwitchCommand("on", "Enable automatic placement"))
	cmd.AddCommand(p.placementSwitchCommand("off", "Disable automatic placement; running moves continue"))
	return cmd
}

func (p *app) placementSwitchCommand(use, short string) *cobra.Command {
	var o mutationFlags
	var timeout time.Duration
	cmd := &cobra.Command{
		Use:   use,
		Short: short,
		Args:  cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			if cmd.Flags().Changed("patience") && timeout <= 0 {
				return usagef("--patience %v: must be at least 1s", timeout)
			}
			plan, err := p.client().SetPlacement(cmd.Context(), console.PlacementRequest{On: use == "on", PatienceSeconds: timeout.Seconds(), Operator: operator(), DryRun: o.dryRun})
			return p.respond(cmd, plan, err, func(w io.Writer) {
				markDryRun(w, o.dryRun)
				showSteps(w, plan)
			})
		},
	}
	o.flags(cmd, false)
	if use == "on" {
		cmd.Flags().DurationVar(&timeout, "patience", 0, "timeout for an unreachable host to return (initially 10m)")
	}
	return p.withOutput(cmd)
}

func showPlacement(w io.Writer, p *console.Placement) {
	fmt.Fprintf(w, "%s\n\n", p.Forecast.Sentence)
	rows := [][]string{{"HOST", "SERVER ROOM", "LABELS", "MEMORY ALLOCATED", "IF IT FAILS"}}
	for _, l := range p.Forecast.Hosts {
		taken := "-"
		if !l.Away {
			taken = bytesText(uint64(l.TakenBytes)) + " of " + bytesText(uint64(l.MemoryBytes))
		}
		rows = append(rows, []string{l.Host, dash(l.Room), dash(strings.Join(l.Labels, ",")), taken, l.Text()})
	}
	table(w, rows)
	fmt.Fprintln(w)
	for _, b := range p.Forecast.Broken {
		fmt.Fprintf(w, "the placement rule of guest %s is violated: %s\n", b.Guest, b.Text)
	}
	showSteps(w, p)
}

func showSteps(w io.Writer, p *console.Placement) {
	if p.On {
		fmt.Fprintf(w, "placement is on and waits %v for an unreachable host\n", time.Duration(p.PatienceSeconds*float64(time.Second)))
	} else {
		fmt.Fprintln(w, "placement is off and only recommends moves; enable it with `pollux placement on`")
	}
	for i, s := range p.Steps {
		fmt.Fprintf(w, "%d. guest %s %s: %s\n", i+1, s.Guest, s.Text(), s.Why)
	}
	switch {
	case p.Unknown != "":
		fmt.Fprintln(w, p.Unknown)
	case p.More:
		fmt.Fprintln(w, "further steps follow")
	case len(p.Steps) == 0:
		fmt.Fprintln(w, "no pending steps")
	}
	for _, why := range p.Waits {
		fmt.Fprintln(w, "WAIT:", why)
	}
}

// ruleOptions holds the flags for a guest's placement rule.
type ruleOptions struct{ console.Rule }

func (r *ruleOptions) flags(f *pflag.FlagSet) {
	f.StringSliceVar(&r.Hosts, "among", nil, "pool rule: use only these hosts")
	f.StringSliceVar(&r.Labels, "label", nil, "pool rule: use only hosts with this label; repeatable")
	f.StringSliceVar(&r.Apart, "apart", nil, "pool rule: never run on the same host as these guests (anti-affinity)")
	f.IntVar(&r.Rooms, "rooms", 0, "pool rule: 2 keeps primary and replica in different server rooms")
}

func (r *ruleOptions) given() bool {
	return len(r.Hosts)+len(r.Labels)+len(r.Apart) > 0 || r.Rooms != 0
}

// applyTo replaces those parts of a rule whose flags were given.
func (r *ruleOptions) applyTo(rule console.Rule, given func(string) bool) *console.Rule {
	rule.Hosts = *cmp.Or(optional(given("among"), r.Hosts), &rule.Hosts)
	rule.Labels = *cmp.Or(optional(given("label"), r.Labels), &rule.Labels)
	rule.Apart = *cmp.Or(optional(given("apart"), r.Apart), &rule.Apart)
	rule.Rooms = *cmp.Or(optional(given("rooms"), r.Rooms), &rule.Rooms)
	return &rule
}

// place decides where a new guest goes: to the named hosts, to both hosts of a pair, or into the pool.
func (r *ruleOptions) place(ctx context.Context, c *console.Client, named []string, pool bool) (hosts []string, rule *console.Rule, err error) {
	switch pool = pool || r.given(); {
	case pool && len(named) > 0:
		return nil, nil, usagef("--hosts pins the guest's hosts and cannot be combined with --pool, --among, --label, --apart or --rooms")
	case pool:
		return nil, &r.Rule, nil
	case len(named) > 0:
		return named, nil, nil
	}
	if hosts, err = hostNames(ctx, c); err == nil && len(hosts) > 2 {
		return nil, &r.Rule, nil
	} else if err == nil {
		err = checkPair(hosts)
	}
	return hosts, nil, err
}

func (p *app) guestPlacementCommand() *cobra.Command {
	var o mutationFlags
	var rule ruleOptions
	cmd := p.mutation("placement", "Set automatic or fixed placement for a guest", `With "pool", the cluster chooses the guest's hosts according to an affinity rule. "fixed" pins the current hosts. Omitted
parts of the rule stay; an empty value, as in --apart "", clears one. "pollux placement plan" shows the effect.`, &o, false,
		func(ctx context.Context, cmd *cobra.Command, name string) (*console.Guest, error) {
			q := console.GuestPlacementRequest{Operator: operator(), DryRun: o.dryRun}
			switch kind := cmd.Flags().Arg(1); {
			case kind == "pool":
				g, err := p.currentGuest(cmd)
				if err != nil {
					return nil, err
				}
				keepOmitted(cmd, &rule.Rule, g.Pool)
				q.Pool = &rule.Rule
				q.Revision, q.Reset = basedOn(g.Revisions["placement"])
			case kind != "fixed":
				return nil, usagef("%q: expected pool or fixed", kind)
			case rule.given():
				return nil, usagef("a guest with fixed hosts has no placement rule: change its hosts with `pollux guest hosts`")
			}
			return p.client().SetGuestPlacement(ctx, name, q)
		})
	rule.flags(cmd.Flags())
	resetFlag(cmd.Flags())
	cmd.Use, cmd.Args = "placement NAME pool|fixed", cobra.ExactArgs(2)
	return cmd
}
