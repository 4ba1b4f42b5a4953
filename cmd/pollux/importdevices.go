package main

import (
	"cmp"
	"errors"
	"fmt"

	"github.com/pollux-ha/pollux/cluster/raftstate"
	"github.com/pollux-ha/pollux/tools/sandbox"
	"github.com/pollux-ha/pollux/tools/v2v/devices"
	"github.com/pollux-ha/pollux/tools/v2v/domain"
	"github.com/pollux-ha/pollux/tools/v2v/drivers"
	"github.com/pollux-ha/pollux/tools/v2v/linux"
)

// planDevices chooses the disk bus and the NIC model from the description. adapt may revise the choice.
func (o *importer) planDevices(m *importPlan, d *domain.Domain) (err error) {
	f := &m.facts
	f.System, f.LegacyVirtio, f.DirectKernel, f.OldCluster = d.System, d.LegacyVirtio, m.spec.Kernel != "", o.oldCluster
	f.Bus, f.VirtioWin, f.ForeignDisk = raftstate.Bus(o.diskBus), m.virtioWin != "", len(m.images) > 0 && m.images[0].foreign
	if m.spec.CPU.HyperV {
		f.System = domain.Windows
	}
	if o.netModel != "" {
		if f.Model, err = raftstate.ParseNICModel(o.netModel); err != nil {
			return usagef("--net-model %s: %w", o.netModel, err)
		}
	}
	switch m.convert, m.noSandbox = o.convert, o.noSandbox; {
	case f.System == domain.Windows:
		f.Unchecked = cmp.Or(m.noSandbox, drivers.CheckTools())
	case sandbox.Inside() || m.noSandbox != nil:
		f.Unchecked = errors.New("only `pollux guest import` inspects and converts Linux")
	default:
		f.Unchecked = linux.CheckInspector()
	}
	if m.convert {
		if f.System == domain.Windows || f.DirectKernel || cmp.Or(f.Bus, raftstate.BusVirtio) != raftstate.BusVirtio {
			return usagef("--convert is for Linux that is to boot from its own virtio disk; for Windows, use --virtio-win")
		}
		if err := linux.CheckConverter(); err != nil {
			return fmt.Errorf("--convert: %w", err)
		}
	}
	m.choose()
	return nil
}

// inspects reports whether the copied disks will be searched for Linux drivers.
func (m *importPlan) inspects() bool {
	return m.facts.System != domain.Windows && !m.facts.DirectKernel && m.facts.Unchecked == nil
}

// choose sets the spec's disk bus and NIC model according to m.facts.
func (m *importPlan) choose() {
	m.choice = devices.Choose(m.facts)
	for i := range m.spec.Disks {
		if m.spec.Disks[i].Bus = m.choice.Bus; m.choice.Bus == raftstate.BusVirtio {
			m.spec.Disks[i].Bus = ""
		}
	}
	for i := range m.spec.Nets {
		n := &m.spec.Nets[i]
		if n.Model = m.choice.Model.Stored(); n.Model == raftstate.NICE1000 && n.MTU > raftstate.MaxE1000MTU {
			m.addNote(fmt.Sprintf("NIC %d: MTU of %d", i, n.MTU), "an e1000 NIC supports at most %d", raftstate.MaxE1000MTU)
			n.MTU = raftstate.MaxE1000MTU
		}
	}
}
