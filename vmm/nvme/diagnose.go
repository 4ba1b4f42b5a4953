package nvme

import "fmt"

// Diagnose implements platform.Diagnoser.
func (c *Controller) Diagnose() []string {
	lines := []string{fmt.Sprintf("active=%t cc=%#x csts=%#x intms=%#x %s", c.active, c.config, c.status, c.masked, c.Backlog())}
	for i, q := range c.sq {
		if q.size > 0 {
			lines = append(lines, fmt.Sprintf("sq %d size=%d head=%d tail=%d cq=%d", i, q.size, q.head, q.tail, q.cq))
		}
	}
	for i, q := range c.cq {
		if q.size > 0 {
			lines = append(lines, fmt.Sprintf("cq %d size=%d head=%d tail=%d interrupts=%t vector=%d", i, q.size, q.head, q.tail, q.interrupts, q.vector))
		}
	}
	return lines
}
