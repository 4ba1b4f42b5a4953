package profile

import (
	"cmp"
	"flag"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/pollux-ha/pollux/vmm/cpu"
)

var update = flag.Bool("update", false, "write the golden file anew; do it only when you understand each line that changes")

// kind is a host together with all others that decide alike: usually the same CPU under kernels that treat it the same
// way.
type kind struct {
	cpu.Host // the first of them
	members  []member
}

type member struct{ processor, kernel int }

// read reads the profiles of a folder of testdata, by their names.
func read(t testing.TB, folder string) (names []string, profiles []*Profile) {
	t.Helper()
	files, err := filepath.Glob(filepath.Join("testdata", folder, "*.txt"))
	if err != nil {
		t.Fatal(err)
	}
	for _, path := range files {
		f, err := os.Open(path)
		if err != nil {
			t.Fatal(err)
		}
		p, err := Parse(f)
		f.Close()
		if err != nil {
			t.Fatalf("%s: %v", path, err)
		}
		names = append(names, strings.TrimSuffix(filepath.Base(path), ".txt"))
		profiles = append(profiles, p)
	}
	return names, profiles
}

func derive(t testing.TB, name string, p Processor, k Kernel, s Settings) cpu.Host {
	t.Helper()
	h, err := Derive(p, k, s).Host(name)
	if err != nil {
		t.Fatalf("%s under %s: %v", name, k.Name, err)
	}
	return h
}

// Every CPU under every kernel starts a guest with the policies that ask for nothing in particular.
func TestEveryHostStartsAGuest(t *testing.T) {
	names, processors := read(t, "processors")
	n := 0
	for i, p := range processors {
		for _, k := range Kernels {
			for _, s := range []Settings{{}, {TSX: true}, {MitigationsOff: true}, {IgnoreMSRs: true}} {
				h := derive(t, names[i]+" under "+k.Name, p.Processor, k, s)
				n++
				if read, err := cpu.ParseHost(h.Text()); err != nil || read.Text() != h.Text() {
					t.Errorf("%s can't report its features to the cluster: %v", h.Name, err)
				}
				for _, policy := range []cpu.Policy{cpu.Pair, cpu.HostP} {
					m, err := cpu.For(policy, []cpu.Host{h})
					if err != nil {
						t.Errorf("%+v, policy %s: %v", s, policy, err)
					} else if m.Features.Level() < 2 {
						t.Errorf("%s, policy %s: the guest has %v", h.Name, policy, m.Features)
					}
				}
			}
		}
	}
	t.Logf("%d hosts", n)
}

// Every policy is tried on every single host and every pair of hosts. The golden file records which start, and the
// messages with which the others are rejected.
func TestPolicies(t *testing.T) {
	names, processors := read(t, "processors")
	var kinds []*kind
	seen := map[string]*kind{}
	for i, p := range processors {
		for j, k := range Kernels {
			h := derive(t, names[i]+" under "+k.Name, p.Processor, k, Settings{})
			same := h
			same.Kernel, same.Microcode, same.MSRList = "", "", 0
			key := same.Text()
			if seen[key] == nil {
				seen[key] = &kind{Host: h}
				kinds = append(kinds, seen[key])
			}
			seen[key].members = append(seen[key].members, member{i, j})
		}
	}
	n := len(names) * len(Kernels)
	var b strings.Builder
	b.WriteString("Written by `go test ./vmm/cpu/profile -update`. Do it only when you understand each line that changes: it is a guest that starts, or does not.\n\n")
	fmt.Fprintf(&b, "%d hosts: %d processors under %d kernels. %d pairs of them.\n", n, len(names), len(Kernels), n*n)
	b.WriteString("Each reason for a refusal stands once, in its shortest form, with the number of refusals that name it.\n")
	for _, policy := range cpu.Policies {
		fmt.Fprintf(&b, "\n=== %s ===\n", policy)
		alone, two := &outcomes{}, &outcomes{}
		processors, kernels := newCounts(len(names)), newCounts(len(Kernels))
		for _, first := range kinds {
			_, err := cpu.For(policy, []cpu.Host{first.Host})
			alone.add(len(first.members), err, first.Name)
			for _, peer := range kinds {
				_, err := cpu.For(policy, []cpu.Host{first.Host, peer.Host})
				two.add(len(first.members)*len(peer.members), err, first.Name, peer.Name)
				if err != nil {
					continue
				}
				for _, a := range first.members {
					for _, b := range peer.members {
						processors[a.processor][b.processor]++
						if a.processor == b.processor {
							kernels[a.kernel][b.kernel]++
						}
					}
				}
			}
		}
		fmt.Fprintf(&b, "\nOne host: %s\nTwo hosts: %s", alone, two)
		b.WriteString("\nThe first starts the guest (row), the second is its twin (column). +: under all kernels, -: under none, ~: it depends on them.\n")
		matrix(&b, names, processors, len(Kernels)*len(Kernels))
		if policy == cpu.HostP {
			b.WriteString("\nThe same processor twice, under different kernels: with how many of them it starts.\n")
			kernelTable(&b, kernels)
		}
	}
	writeSettings(t, &b, names, processors)
	writeUpdates(t, &b, names, processors)
	golden(t, "policies.golden", b.String())
}

// writeSettings lets hosts with a setting meet their equals without it.
func writeSettings(t *testing.T, b *strings.Builder, names []string, processors []*Profile) {
	b.WriteString("\n=== settings ===\n")
	k, _ := KernelOf("6.12")
	for _, s := range settings {
		fmt.Fprintf(b, "\n%s, on one of two equal hosts under %s.\n", s.name, k.Name)
		for _, policy := range []cpu.Policy{cpu.Pair, cpu.HostP} {
			set, plain := &outcomes{}, &outcomes{}
			for i, p := range processors {
				own := p.Processor
				if s.guest {
					own = guestOf(Derive(own, k, Settings{}))
				}
				changed, equal := derive(t, "changed", own, k, s.Settings), derive(t, names[i], p.Processor, k, Settings{})
				_, err := cpu.For(policy, []cpu.Host{changed, equal})
				set.add(1, err, changed.Name, equal.Name)
				_, err = cpu.For(policy, []cpu.Host{equal, changed})
				plain.add(1, err, changed.Name, equal.Name)
			}
			fmt.Fprintf(b, "%s, started there: %s%s, started on the other: %s", policy, set, policy, plain)
		}
	}
}

// writeUpdates lists the hosts that can't run their guests any more when they are given a newer kernel.
func writeUpdates(t *testing.T, b *strings.Builder, names []string, processors []*Profile) {
	b.WriteString("\n=== updates ===\n\nA guest of the policy pair, after its host was given another kernel. The processors on which it does not start any more:\n")
	for _, step := range [][2]string{{"4.18.0-1.el8", "5.14.0-1.el9"}, {"5.10", "6.1"}, {"6.1", "6.12"}, {"5.15", "6.8"}, {"6.6", "6.12"}, {"6.12", "6.18"}} {
		before, _ := KernelOf(step[0])
		after, _ := KernelOf(step[1])
		fmt.Fprintf(b, "%s to %s:", before.Name, after.Name)
		all := true
		for i, p := range processors {
			m, err := cpu.For(cpu.Pair, []cpu.Host{derive(t, names[i], p.Processor, before, Settings{})})
			if err != nil {
				t.Fatal(err)
			}
			h := derive(t, names[i], p.Processor, after, Settings{})
			if err := h.Check(&m); err != nil {
				fmt.Fprintf(b, "\n  %s %v", names[i], err)
				all = false
			}
		}
		if all {
			b.WriteString(" none")
		}
		b.WriteByte('\n')
	}
}

// settings are what people do to hosts.
var settings = []struct {
	name string
	Settings
	guest bool
}{
	{name: "The kernel option tsx=on", Settings: Settings{TSX: true}},
	{name: "The kernel option mitigations=off", Settings: Settings{MitigationsOff: true}},
	{name: "The module option kvm.ignore_msrs=1", Settings: Settings{IgnoreMSRs: true}},
	{name: "A hypervisor", guest: true},
}

// guestOf returns the CPU that a guest sees when a host's KVM gives it all that it can: such a guest can be a Pollux
// host, too.
func guestOf(p *Profile) Processor {
	// The secondary controls that KVM gives to guests with VMX (nested_vmx_setup_secondary_ctls in arch/x86/kvm/vmx/nested.c).
	const controls = 1<<1 | 1<<2 | 1<<3 | 1<<4 | 1<<6 | 1<<8 | 1<<9 | 1<<11 | 1<<12 | 1<<13 | 1<<16 | 1<<17 | 1<<20 | 1<<25 | 1<<26
	own := p.Processor
	own.CPUID = slices.Clone(p.KVM.CPUID)
	for i := range own.CPUID {
		if l := &own.CPUID[i]; l.Function == 1 {
			l.ECX |= 1 << 31
		}
	}
	own.Registers = []Value{{ownArchCaps, p.KVM.Features[0].Value}}
	if v := p.register(ownVMX2); v != 0 {
		own.Registers = append(own.Registers, Value{ownVMX2, v & (controls << 32)}, Value{ownEPT, p.register(ownEPT)})
	}
	return own
}

// The tests of package cpu can't import this one. They have these hosts, one of each kind.
func TestHostsForPackageCPU(t *testing.T) {
	names, processors := read(t, "processors")
	var b strings.Builder
	b.WriteString("# Written by `go test ./vmm/cpu/profile -update`: a name, and the text of a Host.\n")
	for _, h := range []struct{ name, processor, kernel string }{
		{"sandybridge", "core-i7-3930k", "5.10"},
		{"skylake-sp", "xeon-8160", "5.15"},
		{"icelake-sp", "xeon-8351n", "6.12"},
		{"zen2", "epyc-7402p", "6.1"},
		{"zen3", "epyc-7713", "6.6"},
		{"zen4", "epyc-9124", "6.18"},
	} {
		k, ok := KernelOf(h.kernel)
		i := slices.Index(names, h.processor)
		if !ok || i < 0 {
			t.Fatalf("%+v: there is no such host", h)
		}
		host := derive(t, h.name, processors[i].Processor, k, Settings{})
		fmt.Fprintf(&b, "%s %s\n", h.name, host.Text())
	}
	golden(t, "../../testdata/hosts.txt", b.String())
}

// Hosts whose profiles were sent in are tried with every policy, and every other host. What their kernel's rules would
// have made of their CPUs is shown beside what was measured: where the rules promise more, they are wrong.
func TestSentProfiles(t *testing.T) {
	names, processors := read(t, "processors")
	sent, profiles := read(t, "hosts")
	var b strings.Builder
	for i, p := range profiles {
		host, err := p.Host(sent[i])
		if err != nil {
			t.Errorf("%s: %v", sent[i], err)
			continue
		}
		fmt.Fprintf(&b, "=== %s ===\n%s, Linux %s\n", sent[i], host.Brand, host.Kernel)
		for _, policy := range cpu.Policies {
			alone, two := &outcomes{}, &outcomes{}
			_, err := cpu.For(policy, []cpu.Host{host})
			alone.add(1, err, host.Name)
			for j, other := range processors {
				for _, k := range Kernels {
					peer := derive(t, names[j], other.Processor, k, Settings{})
					if peer.Vendor != host.Vendor {
						continue
					}
					_, err := cpu.For(policy, []cpu.Host{host, peer})
					two.add(1, err, host.Name, peer.Name)
				}
			}
			fmt.Fprintf(&b, "\n%s, alone: %s%s, with another host of its vendor: %s", policy, alone, policy, two)
		}
		b.WriteString("\n" + compare(t, p, host) + "\n")
	}
	golden(t, "sent.golden", b.String())
}

// compare describes how a measured host differs from what the rules make of its CPU.
func compare(t *testing.T, p *Profile, measured cpu.Host) string {
	k, ok := KernelOf(p.KVM.Kernel)
	if !ok {
		return "No rules are known for its kernel.\n"
	}
	var s Settings
	for _, v := range p.KVM.Parameters {
		s.IgnoreMSRs = s.IgnoreMSRs || v == Parameter{"kvm.ignore_msrs", "Y"}
	}
	own := p.Processor
	for _, v := range p.KVM.Features {
		// Few profiles have the CPU's own registers. The VMX features that KVM offers to guests are a subset of the
		// CPU's.
		if v.Index != cpu.MSRArchCaps && slices.Contains(Own, v.Index) && own.register(v.Index) == 0 {
			own.Registers = append(slices.Clone(own.Registers), v)
		}
	}
	derived := derive(t, "derived", own, k, s)
	var b strings.Builder
	describeDiff := func(what string, more, less any) {
		if m, l := fmt.Sprint(more), fmt.Sprint(less); m != l {
			fmt.Fprintf(&b, "  %s: %s by the rules, %s measured\n", what, cmp.Or(m, "none"), cmp.Or(l, "none"))
		}
	}
	hex := func(v uint64) string { return fmt.Sprintf("%#x", v) }
	without := func(a, b cpu.MSRSet) cpu.MSRSet { return slices.DeleteFunc(slices.Clone(a), b.Has) }
	describeDiff("features", derived.Features.Without(measured.Features), measured.Features.Without(derived.Features))
	describeDiff("registers", without(derived.MSRs, measured.MSRs), without(measured.MSRs, derived.MSRs))
	describeDiff("XSAVE", derived.XSAVE, measured.XSAVE)
	describeDiff("ARCH_CAPABILITIES", hex(derived.ArchCaps&^measured.ArchCaps), hex(measured.ArchCaps&^derived.ArchCaps))
	describeDiff("widths", []int{derived.PhysBits, derived.GuestPhysBits, derived.LinearBits}, []int{measured.PhysBits, measured.GuestPhysBits, measured.LinearBits})
	describeDiff("caches", derived.Caches, measured.Caches)
	describeDiff("scaling", derived.TSCScaling, measured.TSCScaling)
	describeDiff("events", derived.Events, measured.Events)
	if b.Len() == 0 {
		return "The rules of " + k.Name + " make the same of it.\n"
	}
	return "The rules of " + k.Name + " make something else of it:\n" + b.String()
}

func newCounts(n int) [][]int {
	c := make([][]int, n)
	for i := range c {
		c[i] = make([]int, n)
	}
	return c
}

func matrix(b *strings.Builder, names []string, started [][]int, all int) {
	fmt.Fprintf(b, "%24s", "")
	for i := range names {
		fmt.Fprintf(b, "%3d", i+1)
	}
	for i, name := range names {
		fmt.Fprintf(b, "\n%2d %-21s", i+1, name)
		for _, n := range started[i] {
			mark := "~"
			switch n {
			case 0:
				mark = "-"
			case all:
				mark = "+"
			}
			fmt.Fprintf(b, "%3s", mark)
		}
	}
	b.WriteByte('\n')
}

func kernelTable(b *strings.Builder, started [][]int) {
	fmt.Fprintf(b, "%12s", "")
	for _, k := range Kernels {
		fmt.Fprintf(b, "%12s", k.Name)
	}
	for i, k := range Kernels {
		fmt.Fprintf(b, "\n%-12s", k.Name)
		for _, n := range started[i] {
			fmt.Fprintf(b, "%12d", n)
		}
	}
	b.WriteByte('\n')
}

// outcomes counts the starts, and the messages with which the others are rejected. A rejection may consist of several.
type outcomes struct {
	started, refused int
	messages         map[string]*saying
}

type saying struct {
	n       int
	example string // the shortest
}

func (o *outcomes) add(n int, err error, names ...string) {
	if err == nil {
		o.started += n
		return
	}
	o.refused += n
	if o.messages == nil {
		o.messages = map[string]*saying{}
	}
	message, ok := strings.CutPrefix(err.Error(), cpu.ErrRefused.Error()+": ")
	if !ok {
		message = "NO REFUSAL: " + message
	}
	for part := range strings.SplitSeq(message, "; ") {
		for _, name := range names {
			part = strings.TrimPrefix(part, name+" ")
		}
		general := part
		for _, name := range names {
			general = strings.ReplaceAll(general, name, "")
		}
		reason, known := reasons[general]
		if !known {
			reason = details.ReplaceAllString(general, "$1")
			reasons[general] = reason
		}
		w := o.messages[reason]
		if w == nil {
			w = &saying{example: part}
			o.messages[reason] = w
		}
		if w.n += n; len(part) < len(w.example) || len(part) == len(w.example) && part < w.example {
			w.example = part
		}
	}
}

// details are what differs between two refusals for the same reason.
var details = regexp.MustCompile(`(lacks the CPU features|it lacks|the state of|the registers|speculative execution|not know of) [a-zA-Z0-9_ (),]+|0x[0-9a-f]+|\b[0-9]+\b|Authentic\w+|Genuine\w+`)

// reasons are texts without their details, for each that was met: to take them out takes its time.
var reasons = map[string]string{}

func (o *outcomes) String() string {
	var b strings.Builder
	fmt.Fprintf(&b, "%d start, %d are refused.\n", o.started, o.refused)
	all := slices.SortedFunc(maps.Values(o.messages), func(a, b *saying) int {
		return cmp.Or(b.n-a.n, strings.Compare(a.example, b.example))
	})
	for _, w := range all {
		fmt.Fprintf(&b, "%7d  %s\n", w.n, w.example)
	}
	return b.String()
}

func golden(t *testing.T, name, got string) {
	t.Helper()
	path := filepath.Join("testdata", name)
	if *update {
		if err := os.WriteFile(path, []byte(got), 0o644); err != nil {
			t.Fatal(err)
		}
		return
	}
	want, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	if got == string(want) {
		return
	}
	old, now := strings.Split(string(want), "\n"), strings.Split(got, "\n")
	for i := range now {
		if i >= len(old) || old[i] != now[i] {
			t.Fatalf("%s:%d has changed. -update rewrites the file: review each change with git diff, and keep it only if you understand it.\n%s", path, i+1, now[i])
		}
	}
	t.Fatalf("%s is shorter now", path)
}
