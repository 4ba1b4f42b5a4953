package api

import (
	"fmt"

	"github.com/pollux-ha/pollux/cluster/guests/cpumodel"
	"github.com/pollux-ha/pollux/cluster/raftstate"
	"github.com/pollux-ha/pollux/console"
	"github.com/pollux-ha/pollux/internal/errdefs"
	"github.com/pollux-ha/pollux/vmm/cpu"
)

func asCPU(m *cpu.Model) *console.CPU {
	return &console.CPU{
		Vendor: m.Vendor, Family: m.Family(), Model: m.ModelNumber(), Stepping: m.Stepping(), Brand: m.Brand,
		Level: cpu.LevelName(m.Features.Level()), Features: m.Features.Names(), XCR0: fmt.Sprintf("%#x", m.XCR0()),
		PhysBits: m.PhysBits, TSCKHz: m.TSCKHz, HyperV: m.HyperV,
	}
}

// guestCPU returns the CPU model that a guest sees, or nil if it sees whatever its host has.
func guestCPU(s raftstate.CPUSpec) *console.CPU {
	if s.Model == "" {
		return nil
	}
	m, err := cpu.ParseModel(s.Model)
	if err != nil {
		return &console.CPU{Policy: s.Policy, Problem: err.Error()}
	}
	c := asCPU(&m)
	c.Policy = s.Policy
	return c
}

// hostCPU returns the CPU model that a host can offer to guests.
func (s *Server) hostCPU(name string) *console.CPU {
	h, err := s.d.Guests().CPUs.Of(name)
	if err != nil {
		return &console.CPU{Problem: err.Error()}
	}
	c := asCPU(&h.Model)
	c.HyperV = h.OffersHyperV()
	c.TSCScaling, c.MSRList, c.Kernel, c.Microcode = h.TSCScaling, fmt.Sprintf("%08x", h.MSRList), h.Kernel, h.Microcode
	return c
}

var SetCPU = declare(Declaration{
	Name: "set-cpu", Route: "POST /api/v1/guests/{name}/cpu", Summary: "Set a stopped guest's CPU model",
	Roles:    admins,
	Audit:    logged("set", "set", "the CPU model of {guest}[ to {policy}]", 0),
	replaces: guestSetting(raftstate.SetCPU),
}, func(c *call, q *console.SetCPURequest, g *console.Guest) (action, error) {
	if _, err := cpu.ParsePolicy(q.Policy); err != nil {
		return nil, invalid(err)
	}
	change := cpumodel.Change{Policy: q.Policy, HyperV: q.HyperV}
	a, err := c.Register.CheckSetCPU(c.name, change)
	if err != nil {
		return nil, err
	}
	if q.DryRun {
		*g = c.planned(a)
	}
	return func() error { return c.Register.SetCPU(c.ctx, c.name, change, q.Operator) }, c.d.Node().CheckCommand(raftstate.Command{CPU: &a.Spec.CPU})
})

// chooseCPU decides the CPU of a guest that is to be created.
func (s *Server) chooseCPU(spec *raftstate.Spec) error {
	if spec.CPU.Model != "" {
		return console.Errorf(console.CodeInvalid, "spec.cpu.model is computed from the guest's hosts; set spec.cpu.policy")
	}
	if _, err := cpu.ParsePolicy(spec.CPU.Policy); err != nil {
		return invalid(errdefs.At("cpu", err))
	}
	var err error
	spec.CPU, err = s.d.Guests().CPUs.Choose(spec.CPU, spec.Hosts)
	return errdefs.At("cpu", err)
}
