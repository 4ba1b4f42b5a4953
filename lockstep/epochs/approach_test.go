package epochs

import (
	"testing"

	"github.com/pollux-ha/pollux/cluster/raftstate"
)

// Output begins to wait with an epoch that is as small as the guest lets it be.
func TestLastEpochsShrink(t *testing.T) {
	for name, test := range map[string]struct {
		pages   []int // of the epochs after the copy, each captured once the one before was acknowledged
		written int   // to disks in the first of them, in bytes
		waits   int   // number of the one with which output begins to wait
	}{
		"an idle guest":                 {[]int{10}, 0, 1},
		"one that has written":          {[]int{4000, 10}, 0, 2},
		"one that has written to disks": {[]int{10, 10}, 8 << 20, 2},
		"one that writes":               {[]int{4000, 1000, 300, 299}, 0, 4},
		"one that writes much":          {[]int{4000, 4000}, 0, 2},
	} {
		t.Run(name, func(t *testing.T) {
			var a convergence
			for copied := raftstate.Epoch(1); copied <= 3; copied++ { // of memory and disks
				if a.captured(copied-1, &Capture{Number: copied, Pages: 50, Written: 8 << 20, Copied: copied == 1, Sent: copied == 3}) {
					t.Fatal("output waits for the copy")
				}
			}
			for i, pages := range test.pages {
				acked := raftstate.Epoch(i + 3)
				if !a.due(acked) {
					t.Fatalf("nothing follows epoch %d", acked)
				}
				written := 0
				if i == 0 {
					written = test.written
				}
				if got := a.captured(acked, &Capture{Number: acked + 1, Pages: pages, Written: written, Sent: true}); got != (i+1 == test.waits) {
					t.Errorf("after %d pages output waits: %v", pages, got)
				}
			}
		})
	}
}

// Nothing is on its way to the replica when output begins to wait, unless the guest has it that way.
func TestOutputWaitsForNoOtherEpochs(t *testing.T) {
	few := func(number raftstate.Epoch, copied bool) *Capture {
		return &Capture{Number: number, Pages: 50, Copied: copied, Sent: true}
	}
	var a convergence
	if a.captured(0, few(1, true)) || a.captured(0, few(2, false)) || a.captured(1, few(3, false)) {
		t.Fatal("output waits behind the copy")
	}
	if a.due(2) {
		t.Error("an epoch is due while another is on its way")
	}
	if !a.due(3) || !a.captured(3, few(4, false)) {
		t.Error("output does not wait, and nothing is on its way")
	}

	a = convergence{}
	a.captured(0, few(1, true))
	last := raftstate.Epoch(2)
	for ; !a.captured(last-2, few(last, false)); last++ {
		if last > 100 {
			t.Fatal("a guest that always has an epoch on its way is never protected")
		}
	}
	if last <= 3 {
		t.Errorf("output waits from epoch %d on, with another on its way", last)
	}
}
