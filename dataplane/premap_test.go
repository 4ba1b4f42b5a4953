package dataplane

import (
	"errors"
	"testing"
	"time"

	"github.com/pollux-ha/pollux/vmm/memory"
)

// A replica has its memory mapped while it waits.
func TestReplicaPremaps(t *testing.T) {
	_, _, b, _ := pairUp(t)
	m := b.p.machine
	if _, err := m.Prefault(m.RAM().Pages()); errors.Is(err, errors.ErrUnsupported) {
		t.Skipf("needs Linux 6.12: %v", err)
	} else if err != nil {
		t.Fatal(err)
	}
	used, _, err := m.RAM().Resident(1<<20/memory.PageSize, m.RAM().Pages()) // where kernels lie
	if err != nil || used == m.RAM().Pages() {
		t.Fatalf("the replica holds nothing of its guest: %v", err)
	}
	for end := time.Now().Add(bound); !m.Prefaulted(used); time.Sleep(time.Millisecond) {
		if time.Now().After(end) {
			t.Fatalf("page %d is never mapped", used)
		}
	}
}
