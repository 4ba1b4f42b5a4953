package lockstep

import (
	"slices"
	"testing"
	"testing/synctest"

	"github.com/pollux-ha/pollux/lockstep/primaryfsm"
)

// The state of a suspended guest covers all output that was released, with and without a replica.
func TestSuspendKeepsTheLastState(t *testing.T) {
	for _, protected := range []bool{true, false} {
		synctest.Test(t, func(t *testing.T) {
			b := newBench(t, 0)
			if protected {
				b.protect()
			} else {
				b.begin()
			}
			b.m.send("last words")
			b.e.Suspend()
			b.until("ended", func() bool { return len(b.h.ended) == 1 })
			a := b.h.now()
			if o := <-b.h.ended; o != primaryfsm.Stopped || !a.Suspended.Active() || (len(a.Suspended.Writing) == 2) != protected {
				t.Fatalf("protected %t: ended %v, %+v", protected, o, a)
			}
			if got := b.e.SuspendedState().State; got == nil || string(got) != b.m.state() || !slices.Equal(b.m.left(), []string{"last words"}) {
				t.Errorf("protected %t: the state is %q, and %q has left", protected, got, b.m.left())
			}
			b.close()
		})
	}
}
