package legacy

import "fmt"

// Diagnose implements platform.Diagnoser.
func (a *ACPI) Diagnose() []string {
	return []string{fmt.Sprintf("status=%#x enable=%#x control=%#x gpe_status=%#x gpe_enable=%#x irq=%t", a.status, a.enable, a.control, a.gpeStatus, a.gpeEnable, a.level)}
}

// Diagnose implements platform.Diagnoser.
func (s *Serial) Diagnose() []string {
	return []string{fmt.Sprintf("ier=%#x lcr=%#x mcr=%#x fifo=%t unread=%t irq=%t", s.ier, s.lcr, s.mcr, s.fifo, len(s.input) > 0, s.line)}
}

// Diagnose implements platform.Diagnoser.
func (r *RTC) Diagnose() []string {
	return []string{fmt.Sprintf("index=%#x a=%#x b=%#x c=%#x irq=%t", r.index, r.ram[0xa], r.ram[0xb], r.ram[0xc], r.line)}
}

// Diagnose implements platform.Diagnoser.
func (k *Keyboard) Diagnose() []string {
	return []string{fmt.Sprintf("absent=%t command=%#x config=%#x status=%#x", k.absent, k.command, k.config, k.status)}
}

// Diagnose implements platform.Diagnoser.
func (c *PS2) Diagnose() []string {
	return []string{fmt.Sprintf("command=%#x config=%#x scanning=%t keyboard_irq=%t mouse_irq=%t", c.command, c.config, c.keyboard.scanning, c.keyboardLine, c.mouseLine)}
}
