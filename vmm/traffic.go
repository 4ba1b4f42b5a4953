package vmm

// Traffic counts the bytes that a guest has moved through its disks and NICs.
type Traffic struct{ DiskRead, DiskWritten, NetReceived, NetSent uint64 }

// Traffic returns the sums over the machine's current devices. They are not part of the machine's state. It takes no
// lock.
func (m *Machine) Traffic() (t Traffic) {
	for _, d := range m.devices.disks.all() {
		read, written := d.Traffic()
		t.DiskRead, t.DiskWritten = t.DiskRead+read, t.DiskWritten+written
	}
	for _, n := range m.devices.nets.all() {
		received, sent := n.Traffic()
		t.NetReceived, t.NetSent = t.NetReceived+received, t.NetSent+sent
	}
	return t
}
