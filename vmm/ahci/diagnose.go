package ahci

import "fmt"

// Diagnose implements platform.Diagnoser.
func (c *Controller) Diagnose() []string {
	lines := []string{fmt.Sprintf("active=%t interrupts=%t", c.active, c.interrupts)}
	for i := range c.ports {
		p := &c.ports[i]
		lines = append(lines, fmt.Sprintf("port %d cmd=%#x is=%#x ie=%#x ci=%#x status=%#x error=%#x halted=%t reading=%t opcode=%#x sense=%x",
			i, p.command, p.events, p.enabled, p.issued, p.status, p.fault, p.halted, p.busy, p.current.packet[0], p.drive.sense))
		if d := p.disk; d != nil {
			lines = append(lines, fmt.Sprintf("sact=%#x accepted=%#x command=%#x %s", d.active, d.accepted, p.current.frame[2], p.queue.Backlog()))
		}
	}
	return lines
}
