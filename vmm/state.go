package vmm

import (
	"fmt"

	"github.com/pollux-ha/pollux/vmm/platform"
)

// State returns the state of the vCPUs and devices, in the format of Capture.State. It does not affect the dirty log.
func (p *Pause) State() ([]byte, error) {
	if err := p.checkSaved(); err != nil {
		return nil, err
	}
	return p.m.appendState(nil)
}

// checkSaved returns an error if the pause is over or a vCPU's state could not be saved.
func (p *Pause) checkSaved() error {
	if !p.valid.Load() {
		return errNoPause
	}
	for _, v := range p.m.vcpus {
		if v.saveErr != nil {
			return fmt.Errorf("save the state of vCPU %d: %w", v.id, v.saveErr)
		}
	}
	return nil
}

func (m *Machine) appendState(b []byte) ([]byte, error) {
	m.saveErr = nil
	parts := m.saveOrder
	if !m.plugs.idle() {
		parts = append(parts, &m.plugs)
	}
	b = platform.AppendState(b, parts)
	if m.saveErr != nil {
		return b, fmt.Errorf("save the machine's state: %w", m.saveErr)
	}
	return b, nil
}
