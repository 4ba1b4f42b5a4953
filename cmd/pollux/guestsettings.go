package main

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/pollux-ha/pollux/cluster/raftstate"
	"github.com/pollux-ha/pollux/console"
	"github.com/pollux-ha/pollux/server/api"
	"github.com/pollux-ha/pollux/vmm/cpu"
)

const (
	objectiveHelp = "protection objective: maximum unprotected time per month, e.g. 30m/month, or none"
	cdromHelp     = "ISO image for the CD-ROM drive: library:NAME, a path on all hosts of the guest, or none for an empty drive; repeat for a second drive"
)

// guestSettings holds the flags that do not depend on where a guest comes from. `guest create` and `guest import` share
// them.
type guestSettings struct {
	spec      raftstate.Spec
	table     settingFlags
	memory    string
	objective objectiveTime
}

func (s *guestSettings) flags(f *pflag.FlagSet) {
	s.table = newSettingFlags(f, true)
	f.Var(&s.objective, "unprotected-max", objectiveHelp)
	f.StringVar(&s.memory, "memory", "256M", "memory (RAM) size, in bytes or with suffix K, M or G")
	f.IntVar(&s.spec.CPUs, "cpus", 1, "number of vCPUs (processor cores), 1 to 64")
	f.StringVar(&s.spec.CPU.Policy, "cpu", string(cpu.Pair), cpuHelp)
	f.Var((*osOption)(&s.spec.CPU.HyperV), "os", osHelp)
	f.Var(&cdromOption{to: &s.spec.CDROM}, "cdrom", cdromHelp)
	f.Var((*driveBus)(&s.spec.CDROM.Bus), "cdrom-bus", driveBusHelp)
	f.Var((*clockOption)(&s.spec.Clock), "clock", "hardware clock (RTC): utc, or localtime in the starting host's time zone, the default for a new guest with --os windows")
	trustFlags(f, &s.spec.Trust)
	f.BoolVar(&s.spec.Screen, "screen", false, "add a graphics display (VNC), keyboard and mouse; requires firmware; on by default with --os windows or a BIOS")
	f.BoolVar(&s.spec.Test, "test", false, "mark as a test guest: fault injection needs no confirmation")
}

// importDefaults lists the flags that an import takes from the source VM by default. Each value is the DefValue that
// keeps help from showing the flag's usual default.
var importDefaults = map[string]string{"memory": "", "cpus": "0", "cpu": "", "os": "", "on-panic": "", "on-poweroff": "", "secure-boot": "false", "tpm": "false", "clock": "as described"}

// importFlags adds the flags for an imported guest, whose description supplies the omitted values.
func (s *guestSettings) importFlags(f *pflag.FlagSet) {
	s.flags(f)
	for name, none := range importDefaults {
		o := f.Lookup(name)
		o.DefValue = none
		o.Usage += " (default: from the source VM)"
	}
}

// wantsScreen reports whether a guest gets a screen. The OS and firmware in spec must be set.
func (s *guestSettings) wantsScreen(spec raftstate.Spec, given func(name string) bool) bool {
	if given("screen") {
		return s.spec.Screen
	}
	return spec.NeedsScreen()
}

// applyTo overrides a spec from a VM description with the given flags.
func (s *guestSettings) applyTo(to *raftstate.Spec, given func(name string) bool) (err error) {
	for name, set := range map[string]func(){
		"cpus":      func() { to.CPUs = s.spec.CPUs },
		"cpu":       func() { to.CPU.Policy = s.spec.CPU.Policy },
		"os":        func() { to.CPU.HyperV = s.spec.CPU.HyperV },
		"cdrom":     func() { to.CDROM = s.spec.CDROM },
		"cdrom-bus": func() { to.CDROM = s.spec.CDROM },
		"clock":     func() { to.Clock, to.ClockOffset = s.spec.Clock, 0 },
		"test":      func() { to.Test = s.spec.Test },
		"memory": func() {
			if to.MemoryBytes, err = parseMemory(s.memory); err != nil {
				err = usagef("--memory %s: %w", s.memory, err)
			}
		},
	} {
		if given(name) {
			set()
		}
	}
	to.Screen = s.wantsScreen(*to, given)
	to.CDROM = to.CDROM.WithDefaultBus(to.NeedsSATA())
	to.Trust = applyTrustFlags(to.Trust, s.spec.Trust, given)
	return err
}

// settingFlag is the flag of an entry of api.Settings.
type settingFlag struct {
	setting *api.Setting
	text    string
	empty   string            // what "" means: the default for a new guest, otherwise nothing
	value   *api.SettingValue // nil if the flag was not given
}

func (f *settingFlag) Type() string   { return f.setting.Type }
func (f *settingFlag) String() string { return cmp.Or(f.text, f.empty) }

func (f *settingFlag) Set(text string) (err error) {
	if f.Type() == api.ListType && f.text != "" {
		text = strings.TrimSuffix(f.text+","+text, ",")
	}
	f.text = text
	f.value, err = f.setting.Text.Parse(f.String())
	return err
}

type settingFlags []*settingFlag

func newSettingFlags(set *pflag.FlagSet, newGuest bool) (flags settingFlags) {
	for _, s := range api.Settings {
		f := &settingFlag{setting: s}
		if newGuest {
			f.empty = s.Text.Format(raftstate.Spec{})
		}
		set.Var(f, s.Flag, s.Help)
		flags = append(flags, f)
	}
	return flags
}

func (flags settingFlags) given() settingFlags {
	return slices.DeleteFunc(slices.Clone(flags), func(f *settingFlag) bool { return f.value == nil })
}

// apply puts the given settings into the spec of a new guest, which must have its devices already.
func (flags settingFlags) apply(spec *raftstate.Spec) error {
	for _, f := range flags.given() {
		var refused string
		if *spec, refused = (raftstate.Assignment{Spec: *spec}).Preview(f.value.Command); refused != "" {
			return usagef("--%s: %s", f.setting.Flag, refused)
		}
	}
	return nil
}

// guestSettingCommand is `pollux guest FLAG NAME VALUE`, an alias of `pollux guest set NAME --FLAG VALUE`.
func (p *app) guestSettingCommand(s *api.Setting) *cobra.Command {
	var o mutationFlags
	long := fmt.Sprintf("%s%s.\n\n%s\n\nThis is the same as --%s of \"pollux guest set\". It takes effect immediately, even on a running guest.",
		strings.ToUpper(s.Help[:1]), s.Help[1:], s.Details, s.Flag)
	cmd := p.mutation(s.Flag, s.Summary, long, &o, false, func(ctx context.Context, cmd *cobra.Command, name string) (*console.Guest, error) {
		value, err := s.Text.Parse(cmd.Flags().Arg(1))
		if err != nil {
			return nil, usagef("%w", err)
		}
		return value.Send(ctx, p.client(), name, operator(), o.dryRun)
	})
	cmd.Use, cmd.Args = s.Flag+" NAME "+s.Text.Values, cobra.ExactArgs(2)
	return cmd
}
