package lab

import (
	"context"
	"testing"
	"time"
)

// Hosts of two generations protect a guest, which has the CPU features that they share: it survives the older host on
// the newer one, and moves back to it.
func TestGenerations(t *testing.T) {
	Need(t)
	if CPU("").quick() {
		t.Skip("needs lab with Intel CPUs: run make lab-test HOST=intel")
	}
	ctx, cancel := context.WithTimeout(t.Context(), Intel.Long(8*time.Minute))
	defer cancel()
	options := Options{Hosts: []HostOptions{{Name: "old", CPU: Intel}, {Name: "new", CPU: TigerLake}}}
	s := serve(ctx, t, options, "--cpu", "pair", "--hosts", "old,new")
	older, newer := s.l.Host("old"), s.l.Host("new")
	s.protected(ctx)
	s.outlives(ctx, older, newer)
	s.must("the older host is on again", older.PowerOn(ctx))
	s.protected(ctx)
	s.must("it is switched over", s.c.Switchover(ctx, "g"))
	s.answers(ctx)
	s.must("it runs on the older host again", s.c.WaitPrimary(ctx, "g", older))
	s.verifyHistory(ctx)
}
