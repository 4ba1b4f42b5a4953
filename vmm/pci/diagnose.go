package pci

import (
	"encoding/binary"
	"fmt"
)

// Diagnose implements platform.Diagnoser.
func (h *Host) Diagnose() (lines []string) {
	for slot, f := range h.functions {
		if f == nil {
			continue
		}
		word := func(offset int) uint16 { return binary.LittleEndian.Uint16(f.cfg[offset:]) }
		line := fmt.Sprintf("slot %d %04x:%04x command=%#x intx=%t hidden=%t", slot, word(0), word(2), word(4), f.intx, f.hidden)
		for _, b := range f.bars {
			if b.mapped {
				line += fmt.Sprintf(" bar%d=%#x+%#x", b.index, b.at, b.size)
			}
		}
		if x := f.msix; x != nil {
			line += fmt.Sprintf(" msix_control=%#x msix_pending=%#x", word(x.at+2), x.pending)
		}
		lines = append(lines, line)
	}
	return lines
}

// Diagnose implements platform.Diagnoser.
func (w *Watchdog) Diagnose() []string {
	return []string{fmt.Sprintf("config=%#x lock=%#x stage=%d timed_out=%t", w.config, w.lock, w.stage, w.timedOut)}
}
