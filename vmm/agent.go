package vmm

import "errors"

// ErrNoAgent means that no guest agent has the agent port open.
var ErrNoAgent = errors.New("no agent runs in the guest: install and start qemu-guest-agent there")

// AgentInput sends p to the guest agent and returns the number of bytes accepted; the caller retries the rest later.
// The agent's replies go to Config.Output. It returns ErrNoAgent if no agent has the port open.
func (m *Machine) AgentInput(p []byte) (int, error) {
	m.Lock()
	defer m.Unlock()
	if !m.devices.console.AgentOpen() {
		return 0, ErrNoAgent
	}
	return m.devices.console.AgentInput(p), nil
}
