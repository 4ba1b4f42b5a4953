package process

import (
	"testing"
	"time"
)

// One that was killed a minute ago and has not ended is not waited for any longer.
func TestUnkillable(t *testing.T) {
	p := &Process{exited: make(chan struct{})}
	if p.Unkillable() {
		t.Error("unkillable although it was never killed")
	}
	p.killed = time.Now()
	if p.Unkillable() {
		t.Error("it was killed just now")
	}
	p.killed = p.killed.Add(-2 * killTimeout)
	if !p.Unkillable() {
		t.Error("it lives on, and is waited for")
	}
	if close(p.exited); p.Unkillable() {
		t.Error("it has ended")
	}
}
