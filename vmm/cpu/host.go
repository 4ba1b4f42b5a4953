package cpu

import (
	"errors"
	"fmt"
	"slices"
	"strings"
)

// Host is what one machine's CPU and kernel can offer to guests: a model with all its features, and the facts needed to
// check whether another model runs there.
type Host struct {
	Name string // in the cluster; not part of the text
	Model
	TSCScaling bool   // a guest's TSC can run at another frequency than the host's
	MSRs       MSRSet // the MSRs that KVM can read and write
	// For display, and to detect that the machine has changed:
	MSRList   uint32 // a digest of all MSRs that KVM lists
	Kernel    string // its release
	Microcode string // as in /proc/cpuinfo
}

// Leaf is the result of CPUID for one function and index.
type Leaf struct {
	Function, Index    uint32
	Indexed            bool // the result depends on Index
	EAX, EBX, ECX, EDX uint32
}

// Facts are the inputs of FromLeaves besides CPUID.
type Facts struct {
	Brand       string // from /proc/cpuinfo, because KVM does not report it
	ArchCaps    uint64 // MSR 0x10a as KVM exposes it to guests
	TSCKHz      int
	TSCScaling  bool
	TSCDeadline bool // KVM_CAP_TSC_DEADLINE_TIMER; older kernels do not report it in CPUID
	HyperV      bool // KVM supports all of the Hyper-V interface that guests get
	Events      Events
	MSRs        MSRSet
	MSRList     uint32
	Kernel      string
	Microcode   string
}

// FromLeaves builds a Host from the result of KVM_GET_SUPPORTED_CPUID.
func FromLeaves(leaves []Leaf, f Facts) (Host, error) {
	at := func(function, index uint32) Leaf {
		for _, l := range leaves {
			if l.Function == function && (l.Index == index || !l.Indexed) {
				return l
			}
		}
		return Leaf{}
	}
	zero := at(0, 0)
	vendor := registersText(zero.EBX, zero.EDX, zero.ECX)
	if len(vendor) != 12 || strings.ContainsFunc(vendor, func(r rune) bool { return r <= ' ' || r > '~' }) {
		return Host{}, fmt.Errorf("CPUID names no vendor (%q)", vendor)
	}
	one, ext8 := at(1, 0), at(0x8000_0008, 0)
	h := Host{TSCScaling: f.TSCScaling, MSRs: f.MSRs, MSRList: f.MSRList, Kernel: f.Kernel, Microcode: f.Microcode}
	h.Model = Model{
		Vendor: vendor, Signature: one.EAX & 0x0fff_3fff, Brand: f.Brand,
		ArchCaps: f.ArchCaps, TSCKHz: f.TSCKHz, Events: f.Events,
		PhysBits: int(ext8.EAX & 0xff), LinearBits: int(ext8.EAX >> 8 & 0xff), GuestPhysBits: int(ext8.EAX >> 16 & 0xff),
	}
	if f.HyperV {
		h.MSRs = slices.Clone(h.MSRs)
		for _, r := range HyperVMSRs {
			h.MSRs.Add(r.Index)
		}
	}
	m := &h.Model
	if m.Brand = cleanBrand(f.Brand); m.Brand == "" {
		m.Brand = brand(vendor, "host")
	}
	if m.PhysBits == 0 {
		m.PhysBits, m.LinearBits = 36, 48
	}
	if m.GuestPhysBits == 0 || m.GuestPhysBits > m.PhysBits {
		m.GuestPhysBits = m.PhysBits
	}
	for w, r := range registers {
		l := at(r.Function, r.Index)
		m.Features[w] = *l.Register(r.Register)
	}
	m.Features = m.Features.And(known).withAliases().Or(featureSet("x2apic hypervisor")) // KVM emulates an x2APIC everywhere
	if f.TSCDeadline {
		m.Features = m.Features.Or(featureSet("tsc_deadline_timer"))
	}
	if m.isAMD() {
		// Some kernels expose it on AMD too. No AMD CPU has it, and some guests misbehave.
		m.Features = m.Features.Without(featureSet("arch_capabilities"))
	}
	m.components(at)
	m.caches(at)
	m.normalize()
	if f.MSRs != nil {
		// ArchCaps stays unmasked: before level 2, a host may check it for every bit that its own guests were given.
		h.Model = h.GuestModel()
		h.ArchCaps = f.ArchCaps
		h.normalize()
	}
	return h, nil
}

// GuestModel returns what the host can offer to guests: its model without the features whose MSRs its KVM can't save
// and restore. Before level 2, a host may list such features.
func (h *Host) GuestModel() Model {
	m := h.Model
	m.Features = m.Features.Without(h.MSRs.unsupported(m.Features))
	m.ArchCaps &= archExposed
	m.normalize()
	return m
}

// components reads leaf 0xd.
func (m *Model) components(at func(function, index uint32) Leaf) {
	zero := at(0xd, 0)
	for _, use := range componentUses {
		for _, id := range use.ids {
			l := at(0xd, uint32(id))
			if zero.EAX&(1<<id) == 0 || l.EAX == 0 || l.ECX&1 != 0 || l.EAX > 4096 || l.EBX < xLegacyEnd || l.EBX > 8192 {
				continue
			}
			m.XSAVE = append(m.XSAVE, Component{ID: id, Size: l.EAX, Offset: l.EBX, Align: l.ECX&2 != 0})
		}
	}
	slices.SortFunc(m.XSAVE, func(a, b Component) int { return a.ID - b.ID })
}

// caches reads leaf 4, or 0x8000001d.
func (m *Model) caches(at func(function, index uint32) Leaf) {
	function := uint32(4)
	if m.isAMD() {
		function = 0x8000_001d
	}
	for i := range uint32(8) {
		l := at(function, i)
		c := Cache{
			Type: int(l.EAX & 0x1f), Level: int(l.EAX >> 5 & 7),
			LineBytes: int(l.EBX&0xfff) + 1, Partitions: int(l.EBX>>12&0x3ff) + 1, Ways: int(l.EBX>>22) + 1,
			Sets: int(l.ECX) + 1, Flags: l.EDX & 7,
		}
		if c.Type == 0 || l.Index != i {
			break
		}
		if c.Type > 3 || c.Level < 1 || c.Level > 4 || l.ECX > 1<<24 || c.Ways > 1023 || c.Partitions > 1023 || c.LineBytes > 4095 {
			continue
		}
		m.Caches = append(m.Caches, c)
	}
	slices.SortFunc(m.Caches, func(a, b Cache) int { return 4*(a.Level-b.Level) + a.Type - b.Type })
}

func registersText(regs ...uint32) string {
	var b []byte
	for _, r := range regs {
		b = append(b, byte(r), byte(r>>8), byte(r>>16), byte(r>>24))
	}
	return strings.TrimRight(string(b), "\x00")
}

// cleanBrand makes a brand fit into CPUID: printable ASCII, at most 47 characters, single spaces.
func cleanBrand(s string) string {
	s = strings.Map(func(r rune) rune {
		if r < ' ' || r > '~' {
			return ' '
		}
		return r
	}, s)
	s = strings.Join(strings.Fields(s), " ")
	return strings.TrimSpace(s[:min(len(s), 47)])
}

// Check returns an error if the host can't run a guest of this model.
func (h *Host) Check(m *Model) error {
	var problems []string
	add := func(format string, a ...any) { problems = append(problems, fmt.Sprintf(format, a...)) }
	if h.Vendor != m.Vendor {
		return fmt.Errorf("has a CPU of %s, the guest was made for one of %s", h.Vendor, m.Vendor)
	}
	lacks := m.Features.Without(h.Features)
	if !lacks.IsEmpty() {
		add("lacks the CPU features %s", lacks)
	}
	for _, c := range m.XSAVE {
		if slices.Contains(h.XSAVE, c) {
			continue
		}
		if i := slices.IndexFunc(h.XSAVE, func(o Component) bool { return o.ID == c.ID }); i >= 0 {
			add("keeps XSAVE component %d at %#x (%d bytes), the guest at %#x (%d bytes)", c.ID, h.XSAVE[i].Offset, h.XSAVE[i].Size, c.Offset, c.Size)
		} else if lacks.IsEmpty() {
			add("lacks XSAVE component %d", c.ID)
		}
	}
	if m.Features.Has("arch_capabilities") {
		if caps := m.ArchCaps & archExposed &^ h.ArchCaps &^ archAffected; caps != 0 {
			add("lacks speculative execution mitigations that the guest relies on (%s)", archNames(caps))
		}
		if caps := h.ArchCaps & archAffected &^ m.ArchCaps; caps != 0 {
			add("has a vulnerability that the guest is not aware of (%s)", archNames(caps))
		}
	}
	if h.PhysBits < m.PhysBits || h.GuestPhysBits < m.GuestPhysBits {
		add("has physical addresses of %d bits, the guest of %d", h.GuestPhysBits, m.PhysBits)
	}
	if h.LinearBits < m.LinearBits {
		add("has linear addresses of %d bits, the guest of %d", h.LinearBits, m.LinearBits)
	}
	if m.TSCKHz > 0 && !h.TSCScaling && !SameRate(m.TSCKHz, h.TSCKHz) {
		add("has a time stamp counter of %d kHz and can't scale it to the guest's %d", h.TSCKHz, m.TSCKHz)
	}
	if list := h.MSRs.missing(m.Features.And(h.Features)); list != nil {
		add("has a KVM that does not save or restore the registers %s", strings.Join(list, ", "))
	}
	if e := m.Events &^ h.Events; e != 0 {
		add("has a kernel that is too old: its KVM does not report pending %s", e)
	}
	if m.HyperV && !h.OffersHyperV() {
		add("does not offer Hyper-V's interface, which a guest of --os windows has: that takes this version of Pollux, and Linux 5.14 or later with CONFIG_KVM_HYPERV")
	}
	if problems == nil {
		return nil
	}
	return errors.New(strings.Join(problems, "; "))
}

// SameRate reports whether KVM treats two TSC frequencies as equal: they differ by at most 250 ppm.
func SameRate(a, b int) bool {
	d := a - b
	if d < 0 {
		d = -d
	}
	return d <= a/4000
}
