package cpu

import (
	"slices"
	"strings"
	"testing"
)

// A CPU and a kernel that offer what no checkpoint carries (shadow stacks and branch tracking, AMX, MPX, supervisor
// protection keys, performance counters, tracing, SGX, nested virtualization) give the guest the same CPU as without
// them.
func TestHiddenStateChangesNothing(t *testing.T) {
	offered := []struct {
		function, index    uint32
		eax, ebx, ecx, edx uint32
	}{
		{1, 0, 0, 0, 1<<2 | 1<<5 | 1<<15, 1 << 21}, // DTES64, VMX, PDCM; DS
		{7, 0, 0, 1<<2 | 1<<14 | 1<<25, 1<<7 | 1<<24 | 1<<29 | 1<<31, 1<<5 | 1<<19 | 1<<20 | 1<<22 | 1<<24 | 1<<25}, // SGX, MPX, PT; SHSTK, bus locks, ENQCMD, PKS; UINTR, LBR, IBT, AMX
		{7, 1, 1<<17 | 1<<21, 0, 0, 1<<8 | 1<<19},                      // FRED, AMX; AMX, AVX10
		{0xd, 0, 3<<3 | 3<<17, 0, 0, 0},                                // XCR0: MPX, AMX
		{0xd, 1, 1 << 4, 0, 3<<11 | 1<<8 | 1<<15, 0},                   // XFD; XSS: CET, PT, LBR
		{0x8000_0001, 0, 0, 0, 1<<2 | 1<<9 | 1<<10 | 1<<23 | 1<<26, 0}, // SVM, OSVW, IBS, PERFCTR_CORE, BPEXT
	}
	components := []Leaf{
		{Index: 3, EAX: 64, EBX: 960}, {Index: 4, EAX: 64, EBX: 1024}, {Index: 11, EAX: 16, ECX: 1}, {Index: 12, EAX: 24, ECX: 1},
		{Index: 17, EAX: 64, EBX: 2752}, {Index: 18, EAX: 8192, EBX: 2816, ECX: 6},
	}
	for _, f := range fixtures {
		h := fixture(t, f)
		facts := Facts{Brand: h.Brand, ArchCaps: h.ArchCaps, TSCKHz: h.TSCKHz, TSCScaling: h.TSCScaling, Events: h.Events, MSRs: h.MSRs, MSRList: h.MSRList, Kernel: h.Kernel, Microcode: h.Microcode}
		leaves := h.Leaves(0, 1)
		for _, o := range offered {
			i := slices.IndexFunc(leaves, func(l Leaf) bool { return l.Function == o.function && l.Index == o.index })
			if i < 0 {
				t.Fatalf("%s has no leaf %#x.%d", f, o.function, o.index)
			}
			l := &leaves[i]
			l.EAX, l.EBX, l.ECX, l.EDX = l.EAX|o.eax, l.EBX|o.ebx, l.ECX|o.ecx, l.EDX|o.edx
		}
		for _, c := range components {
			c.Function, c.Indexed = 0xd, true
			leaves = append(leaves, c)
		}
		leaves = append(leaves, Leaf{Function: 0xa, EAX: 0x07300805, EDX: 0x603}, Leaf{Function: 0x8000_0022, EAX: 1, EBX: 6})
		again, err := FromLeaves(leaves, facts)
		if err != nil {
			t.Fatal(err)
		}
		if again.Text() != h.Text() {
			t.Errorf("%s:\n%s\n%s", f, h.Text(), again.Text())
		}
		if l := leaf(t, again.Leaves(0, 1), 0xd, 1); l.ECX != 0 || l.EDX != 0 {
			t.Errorf("%s: the guest may set XSS to %#x", f, l.ECX)
		}
	}
}

// Where KVM lacks a register, a guest starts without the features that need it. Only what every guest has is worth a refusal.
func TestFeaturesGoWithTheirRegisters(t *testing.T) {
	gone := 0
	for _, f := range fixtures {
		for _, r := range MSRs {
			if r.Needs == "-" {
				continue
			}
			h := fixture(t, f)
			h.MSRs = slices.DeleteFunc(h.MSRs, func(i uint32) bool { return i == r.Index })
			m, err := For(Pair, []Host{h})
			switch {
			case r.Needs == "" && (err == nil || !strings.Contains(err.Error(), r.Name)):
				t.Errorf("%s without %s: %v", f, r.Name, err)
			case r.Needs != "" && err != nil:
				t.Errorf("%s without %s: %v", f, r.Name, err)
			case r.Needs != "" && !m.Features.And(featureSet(r.Needs)).IsEmpty():
				t.Errorf("%s without %s: a guest sees %s", f, r.Name, m.Features.And(featureSet(r.Needs)))
			case r.Needs != "" && m.Features != h.Features:
				gone++
			}
		}
	}
	if gone == 0 {
		t.Error("no feature was ever left out")
	}
}
