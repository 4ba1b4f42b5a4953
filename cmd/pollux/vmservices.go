package main

import (
	"crypto/rand"
	"fmt"

	"github.com/pollux-ha/pollux/cluster/host/qga"
	"github.com/pollux-ha/pollux/vmm"
	"github.com/pollux-ha/pollux/vmm/legacy"
)

// vmServices holds the host services that "vm run" offers its guest.
type vmServices struct {
	agentSocket string // path; empty for none
	vncSocket   string // path; empty for none
	balloon     string // memory that the guest should keep; empty for all
}

// start starts the services. stop ends them.
func (s vmServices) start(m *vmm.Machine, out *vmOutput) (stop func() error, err error) {
	if s.balloon != "" {
		keep, err := parseBytes(s.balloon)
		if err != nil || keep > m.RAM().Size() {
			return nil, usagef("--balloon %s: expected a size up to the guest's memory", s.balloon)
		}
		if err := m.SetBalloon(m.RAM().Size() - keep); err != nil {
			return nil, fmt.Errorf("--balloon: %w", err)
		}
	}
	if s.agentSocket == "" {
		return func() error { return nil }, nil
	}
	if out.agent, err = qga.Listen(s.agentSocket, m.AgentInput); err != nil {
		return nil, err
	}
	return out.agent.Close, nil
}

// newGeneration returns a random VM generation ID, for a guest whose history is unknown.
func newGeneration() (id legacy.GenerationID) {
	_, _ = rand.Read(id[:]) // never returns an error; it crashes instead
	return id
}
