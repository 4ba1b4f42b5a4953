package cpu

import (
	"encoding/binary"
	"fmt"
	"slices"
)

// Component is a part of the XSAVE area beyond x87 and SSE, with its position (CPUID leaf 0xd). A guest that has seen
// one position can't run on a CPU with another. AMD's protection keys are at 0x980 and Intel's at 0xa80. No two CPUs of
// one vendor are known to differ.
type Component struct {
	ID     int    // bit in XCR0
	Size   uint32 // bytes
	Offset uint32 // in the standard format
	Align  bool   // to 64 bytes, in the compacted format
}

// Components that a guest may use. MPX, processor trace, shadow stacks and AMX are excluded.
const (
	xAVX       = 2
	xOpmask    = 5
	xZMMHi256  = 6
	xHi16ZMM   = 7
	xPKRU      = 9
	xLegacy    = 3 // XCR0 bits of x87 and SSE, which have fixed positions
	xLegacyEnd = 576
	xHeader    = 512 // offset of XSTATE_BV (u64), which lists the components in an area
)

// componentUse ties components to the feature that needs them. The three of AVX-512 are all present or all absent.
type componentUse struct {
	ids     []int
	feature string
}

var componentUses = []componentUse{
	{[]int{xAVX}, "avx"},
	{[]int{xOpmask, xZMMHi256, xHi16ZMM}, "avx512f"},
	{[]int{xPKRU}, "pku"},
}

func (c Component) String() string {
	s := fmt.Sprintf("%d:%x:%x", c.ID, c.Size, c.Offset)
	if c.Align {
		s += "a"
	}
	return s
}

// XCR0 returns the components as bits of that register.
func (m *Model) XCR0() uint64 {
	if !m.Features.Has("xsave") {
		return 0
	}
	x := uint64(xLegacy)
	for _, c := range m.XSAVE {
		x |= 1 << c.ID
	}
	return x
}

// xsaveSize returns the size of an area with all components in the standard format, in bytes.
func (m *Model) xsaveSize() uint32 {
	n := uint32(xLegacyEnd)
	for _, c := range m.XSAVE {
		n = max(n, c.Offset+c.Size)
	}
	return n
}

// TrimXSAVE clears the components that the model lacks from an area in the standard format. Linux before 5.17 reports
// protection keys that only the host has, and other kernels reject an area with them.
func (m *Model) TrimXSAVE(area []byte) {
	components := area[xHeader:]
	binary.LittleEndian.PutUint64(components, binary.LittleEndian.Uint64(components)&(m.XCR0()|xLegacy))
	clear(area[min(int(m.xsaveSize()), len(area)):])
}

// normalize makes a model consistent. It drops features whose components or required features are missing, and
// components that no feature needs.
func (m *Model) normalize() {
	m.Features = m.Features.consistent()
	has := func(id int) bool {
		return slices.ContainsFunc(m.XSAVE, func(c Component) bool { return c.ID == id })
	}
	for _, use := range componentUses {
		for _, id := range use.ids {
			if !has(id) {
				m.Features = m.Features.Without(featureSet(use.feature))
			}
		}
	}
	m.Features = m.Features.consistent()
	m.XSAVE = slices.DeleteFunc(slices.Clone(m.XSAVE), func(c Component) bool {
		return !slices.ContainsFunc(componentUses, func(u componentUse) bool {
			return slices.Contains(u.ids, c.ID) && m.Features.Has(u.feature)
		})
	})
	if len(m.XSAVE) == 0 {
		m.XSAVE = nil
	}
	if !m.Features.Has("arch_capabilities") {
		m.ArchCaps = 0
	}
	if !m.Features.Has("la57") {
		m.LinearBits = min(m.LinearBits, 48)
	}
}
