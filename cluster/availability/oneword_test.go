package availability

import (
	"testing"
	"time"
)

// Root on the host that runs a guest writes "protected" into that host's record. The witness observed, and still
// reports, that the guest was unprotected for an hour. The merged report must not lose that hour.
func TestOneHostCannotWhitewash(t *testing.T) {
	at := func(m int) time.Time { return time.Date(2026, 12, 1, 8, m, 0, 0, time.UTC) }
	observe := func(m int, state string, visibility Visibility) Entry {
		return Entry{Observation: &Observation{At: at(m), Guest: "ehr", State: state, Primary: "a", Visibility: visibility}}
	}
	h := Join([]Record{
		{Member: "a", Until: at(59), Entries: []Entry{observe(0, Protected, 3)}}, // was: unprotected
		{Member: "w", Until: at(59), Entries: []Entry{observe(0, Unprotected, 2)}},
	})
	for _, s := range h.Of("ehr", at(0), at(59)) {
		if s.State == Protected {
			t.Errorf("%v to %v counts as protected on one host's report; another member disagrees", s.From, s.To)
		}
	}
}
