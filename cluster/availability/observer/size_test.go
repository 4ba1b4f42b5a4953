package observer

import (
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pollux-ha/pollux/cluster/availability"
)

// A month of a large cluster fits into the members' answers.
func TestAMonthOfAThousandGuests(t *testing.T) {
	synctest.Test(t, func(t *testing.T) { // in whose time members answer at once, however busy the machine is
		s := newSite(t, "a", "b", "w")
		s.pass(1)
		for _, m := range s.members {
			var all []availability.Entry
			for i := range 10_000 {
				state, text := availability.Protected, ""
				if i/1000%2 == 1 {
					state, text = availability.Unprotected, "the daemon of b, which holds the guest's replica, is not responding"
				}
				all = append(all, availability.Entry{Observation: &availability.Observation{
					At: start.Add(time.Duration(i) * time.Millisecond * 1234), Guest: fmt.Sprintf("guest-%d", i%1000), State: state, Code: "host-silent", Host: "b", Text: text, Primary: "a", Replica: "b", Visibility: 2,
				}})
			}
			if err := m.c.store.write(all, s.now); err != nil {
				t.Fatal(err)
			}
		}
		s.now = start.Add(20 * time.Hour)
		h, err := s.members["w"].c.History(t.Context(), start, s.now, "")
		if err != nil {
			t.Fatal(err)
		}
		for _, g := range h.Guests() {
			h.In(g, "2026-12", start, s.now, availability.Objective{})
		}
		if n := len(h.Guests()); n != 1001 {
			t.Errorf("%d guests", n)
		}
	})
}
