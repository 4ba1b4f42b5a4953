package virtio

import "fmt"

// Diagnose implements platform.Diagnoser.
func (d *device) Diagnose() []string {
	lines := []string{fmt.Sprintf("active=%t status=%#x offered=%#x features=%#x isr=%#x", d.active, d.status, d.offered, d.features, d.isr)}
	for i := range d.queues {
		if q := &d.queues[i]; q.enabled {
			lines = append(lines, fmt.Sprintf("queue %d size=%d vector=%d taken=%d used=%d signalled=%d", i, q.size, q.vector, q.next, q.done, q.signalled))
		}
	}
	return lines
}

// Diagnose implements platform.Diagnoser.
func (b *Blk) Diagnose() []string {
	return append(b.device.Diagnose(), b.Backlog())
}

// Diagnose implements platform.Diagnoser.
func (n *Net) Diagnose() []string {
	received, sent := n.Traffic()
	return append(n.device.Diagnose(), fmt.Sprintf("link=%t failed=%t pairs=%d offloads=%#x received=%d sent=%d parked=%d",
		n.linkUp, n.failed, n.activePairs, n.offloads, received, sent, n.parkedFrames))
}
