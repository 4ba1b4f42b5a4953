package main

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"
	"unicode/utf8"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/pollux-ha/pollux/cluster/raftstate"
	"github.com/pollux-ha/pollux/console"
	"github.com/pollux-ha/pollux/vmm/cpu"
)

// guestChanges are the flags of `guest set`.
type guestChanges struct {
	mutationFlags
	hardware                   hardwareFlags
	settings                   settingFlags
	cpu, note                  string
	windows                    osOption
	cdrom                      cdromOption
	objective                  objectiveTime
	rule                       ruleOptions
	hosts, addTags, removeTags []string
	pool, yes                  bool
}

func (c *guestChanges) register(f *pflag.FlagSet) {
	c.hardware.register(f)
	c.rule.flags(f)
	c.settings, c.cdrom.to = newSettingFlags(f, false), &raftstate.CDROM{}
	f.StringVar(&c.cpu, "cpu", "", cpuHelp)
	f.VarPF(&c.windows, "os", "", osHelp).DefValue = ""
	f.Var(&c.cdrom, "cdrom", cdromHelp)
	f.Var((*driveBus)(&c.cdrom.to.Bus), "cdrom-bus", driveBusHelp)
	f.VarPF(&c.objective, "unprotected-max", "", objectiveHelp).DefValue = ""
	f.StringSliceVar(&c.addTags, "add-tag", nil, "tags to add")
	f.StringSliceVar(&c.removeTags, "remove-tag", nil, "tags to remove")
	f.StringVar(&c.note, "note", "", `description of the guest, visible to all users; "" removes it`)
	f.BoolVar(&c.pool, "pool", false, "let the cluster choose the hosts; --pool=false pins the current hosts")
	f.StringSliceVar(&c.hosts, "hosts", nil, `hosts for the guest and its replica, preferred host first; see "pollux guest hosts"`)
	f.BoolVar(&c.yes, "yes", false, "with --hosts: do not prompt for confirmation")
}

// changeStep is one request of `guest set`.
type changeStep struct {
	name string
	send func(dryRun bool) (*console.Guest, error)
}

// steps turns the flags into requests. The hosts come last, because a move can take hours.
func (c *guestChanges) steps(ctx context.Context, client *console.Client, name string, given func(string) bool) (steps []changeStep, lookup error) {
	current := sync.OnceValue(func() (g *console.Guest) { // after an error the steps are discarded
		g, lookup = client.Guest(ctx, name)
		return cmp.Or(g, &console.Guest{})
	})
	hardware, err := c.hardware.change(given, current)
	ruled := slices.ContainsFunc([]string{"among", "label", "apart", "rooms"}, given)
	switch _, badCPU := cpu.ParsePolicy(c.cpu); {
	case err != nil:
		return nil, err
	case badCPU != nil:
		return nil, usagef("--cpu: %w", badCPU)
	case given("cdrom-bus") && !given("cdrom"):
		return nil, usagef("--cdrom-bus requires --cdrom, with a file or none")
	case given("switch-control") && (given("add-net") || given("remove-net")): // each step is checked against the guest as it is now
		return nil, usagef("--switch-control applies to the existing NICs: add or remove NICs in a separate command")
	case !utf8.ValidString(c.note):
		return nil, usagef("the note is not valid UTF-8")
	case given("hosts") && (c.pool || ruled), given("pool") && !c.pool && ruled:
		return nil, usagef("--hosts and --pool=false pin the guest's hosts and cannot be combined with --pool, --among, --label, --apart or --rooms")
	case ruled && !c.pool && current().Pool == nil:
		return nil, cmp.Or(lookup, usagef("the guest has fixed hosts: add --pool to set a placement rule"))
	}
	add := func(wanted bool, name string, send func(bool) (*console.Guest, error)) {
		if wanted {
			steps = append(steps, changeStep{name, send})
		}
	}
	add(!hardware.IsZero(), "hardware", func(dry bool) (*console.Guest, error) {
		q := console.SetHardwareRequest{Hardware: hardware, Operator: operator(), DryRun: dry}
		if hardware.Trust != nil || hardware.Identity != nil {
			q.Revision, q.Reset = basedOn(current().Revisions["hardware"])
		}
		return client.SetHardware(ctx, name, q)
	})
	add(given("cpu") || given("os"), "CPU model", func(dry bool) (*console.Guest, error) {
		return client.SetCPU(ctx, name, console.SetCPURequest{Policy: c.cpu, HyperV: optional(given("os"), bool(c.windows)), Operator: operator(), DryRun: dry})
	})
	for drive, medium := range slices.Backward([]string{c.cdrom.to.Medium, c.cdrom.to.Second.Medium}) { // drive 1 first: it selects SATA for new drives
		add(drive < c.cdrom.given, fmt.Sprintf("--cdrom (drive %d)", drive), func(dry bool) (*console.Guest, error) {
			return client.SetCDROM(ctx, name, console.SetCDROMRequest{Medium: medium, Drive: drive, Bus: c.cdrom.to.Bus, Operator: operator(), DryRun: dry})
		})
	}
	for _, f := range c.settings {
		add(f.value != nil, "--"+f.setting.Flag, func(dry bool) (*console.Guest, error) { return f.value.Send(ctx, client, name, operator(), dry) })
	}
	counts := given("unprotected-max") && c.objective != 0 && current().Objective != nil && current().Objective.CountMaintenance
	add(given("unprotected-max"), "--unprotected-max", func(dry bool) (*console.Guest, error) {
		q := console.SetObjectiveRequest{UnprotectedMaxSeconds: int64(c.objective), CountMaintenance: counts, Operator: operator(), DryRun: dry}
		if _, err := client.SetObjective(ctx, name, q); err != nil {
			return nil, err
		}
		g, _ := client.Guest(ctx, name) // the change is made even if this fails
		return cmp.Or(g, &console.Guest{Name: name, State: "unknown"}), nil
	})
	add(given("note") || len(c.addTags)+len(c.removeTags) > 0, "tags and note", func(dry bool) (*console.Guest, error) {
		return client.SetLabels(ctx, name, console.LabelsRequest{AddTags: c.addTags, RemoveTags: c.removeTags, Note: optional(given("note"), c.note), Operator: operator(), DryRun: dry})
	})
	var rule *console.Rule
	if c.pool || ruled {
		rule = c.rule.applyTo(*cmp.Or(current().Pool, &console.Rule{}), given)
	}
	add(given("pool") || ruled, "placement", func(dry bool) (*console.Guest, error) {
		q := console.GuestPlacementRequest{Pool: rule, Operator: operator(), DryRun: dry}
		if rule != nil {
			q.Revision, q.Reset = basedOn(current().Revisions["placement"])
		}
		return client.SetGuestPlacement(ctx, name, q)
	})
	add(given("hosts"), "--hosts", func(dry bool) (*console.Guest, error) {
		return client.SetHosts(ctx, name, console.SetHostsRequest{Hosts: c.hosts, Wait: c.waitOption(), Operator: operator(), DryRun: dry})
	})
	if len(steps) == 0 {
		return nil, usagef("nothing to change: specify --disk-size, --memory, --cpus or another flag")
	}
	return steps, lookup
}

func optional[T any](given bool, value T) *T {
	if !given {
		return nil
	}
	return &value
}

// runChanges sends the steps until one fails. It returns the last response, with the warnings of all.
func runChanges(cmd *cobra.Command, steps []changeStep, dryRun bool) (g *console.Guest, err error) {
	var names, warnings []string
	for _, s := range steps {
		names = append(names, s.name)
	}
	list := func(names []string) string { return cmp.Or(strings.Join(names, ", "), "nothing") }
	for i, s := range steps {
		switch g, err = s.send(dryRun); {
		case err == nil:
			warnings = append(warnings, g.Warnings...)
		case len(steps) == 1:
			return nil, err
		case dryRun:
			return nil, fmt.Errorf("%s: %w (nothing was changed)", s.name, err)
		default:
			warn(cmd, warnings)
			return nil, fmt.Errorf("%s: %w (already applied: %s; not attempted: %s)", s.name, err, list(names[:i]), list(names[i+1:]))
		}
	}
	g.Warnings = warnings
	return g, nil
}
