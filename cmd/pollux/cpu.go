package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/pollux-ha/pollux/console"
	"github.com/pollux-ha/pollux/vmm"
	"github.com/pollux-ha/pollux/vmm/cpu"
)

const cpuHelp = "CPU model: pair (features common to the guest's hosts), host (all features of its first host), x86-64-v2, x86-64-v3 or x86-64-v4"

func (p *app) guestCPUCommand() *cobra.Command {
	var o mutationFlags
	var r console.SetCPURequest
	var windows osOption
	cmd := p.mutation("cpu", "Change the CPU model of a stopped guest", `A guest keeps the CPU model computed at its creation, across restarts and hosts. This command recomputes it from the
current hosts, for example after a host replacement or a kernel or microcode update. The guest OS sees this as a
hardware change.

The x86-64 levels are those of the psABI, plus the features that operating systems require, AES, and speculative
execution mitigations, where all hosts have them. Exit code 9 means that the guest is not stopped, or that a host lacks
a feature of the model; the error names both host and feature.`, &o, false,
		func(ctx context.Context, cmd *cobra.Command, name string) (*console.Guest, error) {
			if _, err := cpu.ParsePolicy(r.Policy); err != nil {
				return nil, usagef("--cpu: %w", err)
			}
			if cmd.Flags().Changed("os") {
				r.HyperV = (*bool)(&windows)
			}
			r.DryRun, r.Operator = o.dryRun, operator()
			return p.client().SetCPU(ctx, name, r)
		})
	cmd.Flags().StringVar(&r.Policy, "cpu", "", cpuHelp+" (default: recompute the current model)")
	cmd.Flags().Var(&windows, "os", osHelp+" (default: unchanged)")
	cmd.Flags().Lookup("os").DefValue = ""
	return cmd
}

const osHelp = "guest OS type: windows (enables the Hyper-V clock and timers), linux or other"

// osOption is the value of --os. It is true if the guest runs Windows.
type osOption bool

func (o *osOption) Type() string { return "system" }

func (o *osOption) String() string {
	if *o {
		return "windows"
	}
	return "linux"
}

func (o *osOption) Set(v string) error {
	v = strings.ToLower(v)
	if v != "windows" && v != "linux" && v != "other" {
		return errors.New("expected windows, linux or other")
	}
	*o = v == "windows"
	return nil
}

// cpuCommand shows the hosts' CPUs.
func (p *app) cpuCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "cpu",
		Short: "Show the CPU features that hosts offer to guests",
		Long: `Lists the CPU that each host has registered and the features that some hosts lack. A guest with --cpu pair gets the
features common to its hosts. Use -o json to list all features.`,
		Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			s, err := p.status(cmd.Context())
			if err != nil {
				return err
			}
			hosts := map[string]*console.CPU{}
			for _, m := range s.Members {
				if m.CPU != nil {
					hosts[m.Name] = m.CPU
				}
			}
			return p.write(cmd.OutOrStdout(), hosts, func(w io.Writer) { cpuTable(w, hosts) })
		},
	}
	return p.withOutput(cmd)
}

func cpuTable(w io.Writer, hosts map[string]*console.CPU) {
	rows := [][]string{{"NAME", "VENDOR", "FAMILY/MODEL/STEPPING", "LEVEL", "XCR0", "ADDRESS BITS", "TSC kHz", "KERNEL", "CPU"}}
	var names []string
	for name := range hosts {
		names = append(names, name)
	}
	slices.Sort(names)
	var common, all []string
	first := true
	for _, name := range names {
		c := hosts[name]
		if c.Problem != "" {
			rows = append(rows, []string{name, "", "", "", "", "", "", "", c.Problem})
			continue
		}
		tsc := fmt.Sprint(c.TSCKHz)
		if c.TSCScaling {
			tsc += ", scalable"
		}
		rows = append(rows, []string{name, c.Vendor, fmt.Sprintf("%#x/%#x/%d", c.Family, c.Model, c.Stepping), c.Level, c.XCR0, fmt.Sprint(c.PhysBits), tsc, c.Kernel, c.Brand})
		if first {
			common, first = slices.Clone(c.Features), false
		}
		common = slices.DeleteFunc(common, func(f string) bool { return !slices.Contains(c.Features, f) })
		for _, f := range c.Features {
			if !slices.Contains(all, f) {
				all = append(all, f)
			}
		}
	}
	table(w, rows)
	if first {
		return
	}
	fmt.Fprintf(w, "\n%d features are common to all hosts\n", len(common))
	for _, name := range names {
		if c := hosts[name]; c.Problem == "" {
			lacks := slices.DeleteFunc(slices.Clone(all), func(f string) bool { return slices.Contains(c.Features, f) })
			if len(lacks) > 0 {
				fmt.Fprintf(w, "%s lacks %s\n", name, strings.Join(lacks, " "))
			}
			if !c.HyperV {
				fmt.Fprintf(w, "%s does not offer the Hyper-V interface that --os windows requires\n", name)
			}
		}
	}
}

// describeCPU describes a guest's CPU in one line.
func describeCPU(c *console.CPU) string {
	if c.Problem != "" {
		return fmt.Sprintf("CPU %s: %s", c.Policy, c.Problem)
	}
	line := fmt.Sprintf("CPU %s: %s (%s, family %#x, model %#x, stepping %d), %s, %d features, %d kHz",
		c.Policy, c.Brand, c.Vendor, c.Family, c.Model, c.Stepping, c.Level, len(c.Features), c.TSCKHz)
	if c.HyperV {
		line += ", Hyper-V interface"
	}
	return line
}

// model returns the CPU model for "vm run", or nil for all features of this host.
func (o vmOptions) model() (*cpu.Model, error) {
	policy, err := cpu.ParsePolicy(o.cpu)
	if err != nil {
		return nil, usagef("--cpu: %w", err)
	}
	if (policy == cpu.HostP || policy == cpu.Pair) && !bool(o.windows) {
		return nil, nil
	}
	host, err := vmm.HostCPU()
	if err != nil {
		return nil, err
	}
	host.Name = "this host"
	m, err := cpu.Choose(policy, bool(o.windows), []cpu.Host{host})
	if err != nil {
		return nil, err
	}
	return &m, nil
}
