package raftstate

import (
	"fmt"
	"slices"
)

// Removing a disk or NIC other than the last one renumbers the devices after it, so the removal is deferred until the
// guest stops. Until then all devices keep their numbers.

// Numbered is like Next, but keeps the devices in Waiting.DropCards and DropDisks. The device numbers in a Hardware
// refer to this spec.
func (a Assignment) Numbered() Spec {
	a.Waiting.DropCards, a.Waiting.DropDisks = nil, nil
	return a.Next()
}

// SplitRemovals moves devices that are not the guest's last ones from h.RemoveCards and RemoveDisks to DropCards and
// DropDisks.
func (a Assignment) SplitRemovals(h Hardware) Hardware {
	if h.TakeBack {
		a.Waiting = Hardware{}
	}
	h = h.clone()
	next := a.Numbered()
	h.RemoveCards, h.DropCards = splitLast(h.RemoveCards, h.DropCards, len(next.Nets))
	h.RemoveDisks, h.DropDisks = splitLast(h.RemoveDisks, h.DropDisks, len(next.Disks))
	return h
}

// splitLast returns the numbers that form the tail of a list of count devices, and drop with the other numbers
// appended.
func splitLast(numbers, drop []int, count int) (last, _ []int) {
	for slices.Contains(numbers, count-1) {
		count--
	}
	for _, n := range numbers {
		if n < count {
			drop = append(drop, n)
		} else {
			last = append(last, n)
		}
	}
	return last, drop
}

// pendingDrops merges new drops into the pending ones. A device that is now removed as one of the last is no longer
// dropped.
func pendingDrops(pending, added, removed []int) []int {
	pending = slices.DeleteFunc(slices.Clone(pending), func(n int) bool { return slices.Contains(removed, n) })
	return sortedSet(append(pending, added...))
}

func (s *Spec) dropNICs(numbers []int) (refused string) {
	for _, n := range slices.Backward(sortedSet(numbers)) {
		if n < 0 || n >= len(s.Nets) {
			return fmt.Sprintf("the guest has no NIC %d", n)
		}
		s.Nets = nilIfEmpty(slices.Delete(s.Nets, n, n+1))
	}
	return ""
}

func sortedSet(numbers []int) []int { return slices.Compact(slices.Sorted(slices.Values(numbers))) }
