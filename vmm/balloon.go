package vmm

import "github.com/pollux-ha/pollux/vmm/virtio"

// SetBalloon sets how many bytes of memory the guest should return to the host; 0 means none. Balloon reports the
// progress. The target is part of the machine's state.
func (m *Machine) SetBalloon(bytes uint64) error {
	m.Lock()
	defer m.Unlock()
	return m.devices.balloon.SetTarget(bytes)
}

// Balloon returns how much memory the guest has returned to the host, and its memory statistics.
func (m *Machine) Balloon() virtio.BalloonStatus {
	m.Lock()
	defer m.Unlock()
	return m.devices.balloon.Status()
}
