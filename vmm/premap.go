package vmm

import (
	"errors"
	"fmt"

	"github.com/pollux-ha/pollux/vmm/kvm"
	"github.com/pollux-ha/pollux/vmm/memory"
)

const (
	// prefaultScanPages and prefaultMapPages bound the work of one Prefault call, which blocks Start.
	prefaultScanPages = 64 << 20 / memory.PageSize
	prefaultMapPages  = 1024
)

// Prefault makes KVM map some of the guest's resident memory, starting at page from. It returns the page to continue
// with, or RAM().Pages() when done. Otherwise KVM maps each page on first use, and maps it writable even for a read:
// after a switchover, every page that the guest reads would be sent back as dirty. Prefault always enables dirty
// logging, which takes some time per GiB, and leaves the log empty.
//
// The machine must be stopped. Repeating a call is cheap for pages that are already mapped. It returns
// errors.ErrUnsupported if KVM lacks KVM_CAP_PRE_FAULT_MEMORY (Linux 6.12 has it).
func (m *Machine) Prefault(from int) (next int, err error) {
	m.Lock()
	defer m.Unlock()
	if m.branch.Load() != nil { // ending the branch drops all mappings
		return m.ram.Pages(), nil
	}
	if err := m.mustBeIdle(); err != nil {
		return from, fmt.Errorf("map guest memory: %w", err)
	}
	if !m.dirty.enabled() {
		if err := m.dirty.empty(); err != nil {
			return from, err
		}
	}
	if m.vm.Extension(kvm.CapPreFault) == 0 {
		return from, fmt.Errorf("map guest memory before the guest runs: %w", errors.ErrUnsupported)
	}
	if m.prefaulted == nil {
		m.prefaulted = memory.NewPageSet(m.ram.Pages())
	}
	start, end, err := m.ram.Resident(from, prefaultScanPages)
	if err != nil {
		return from, err
	}
	for start < end && m.prefaulted.Has(start) {
		start++
	}
	end = min(end, start+min(prefaultMapPages, ringEntries/4)) // KVM logs them all as dirty, without checking for ring space
	for _, s := range m.slots {
		if start >= s.first && start < s.first+s.pages {
			end = min(end, s.first+s.pages)
		}
	}
	if start == end {
		return end, nil
	}
	if err := m.dirty.markClean(0, 0); err != nil { // empties the dirty rings
		return start, err
	}
	err = m.vcpus[0].kvm.PreFault(m.gpaOf(start*memory.PageSize), uint64(end-start)*memory.PageSize)
	if e := m.dirty.markClean(start/64, (end+63)/64); err == nil {
		err = e
	}
	if err != nil {
		return start, err
	}
	for p := start; p < end; p++ {
		m.prefaulted.Add(p/64, 1<<(p%64))
	}
	return end, nil
}

// Prefaulted reports whether Prefault has mapped a page.
func (m *Machine) Prefaulted(page int) bool {
	m.Lock()
	defer m.Unlock()
	return m.prefaulted != nil && page >= 0 && page < m.ram.Pages() && m.prefaulted.Has(page)
}
