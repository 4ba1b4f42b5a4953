package tpm

import "fmt"

// Diagnose implements platform.Diagnoser.
func (t *CRB) Diagnose() []string {
	return []string{fmt.Sprintf("active=%t granted=%t ready=%t busy=%t working=%t failed=%t", t.active, t.granted, t.ready, t.busy, t.working, t.loadErr != nil)}
}
