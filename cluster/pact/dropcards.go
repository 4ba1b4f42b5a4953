package pact

import (
	"fmt"
	"slices"
)

// Removing a NIC other than the last one renumbers those behind it, so it waits for a stop. Until then all NICs keep their numbers.

// Numbered is Next with the NICs of Waiting.DropCards still in place. The numbers in a Hardware refer to it.
func (a Assignment) Numbered() Spec {
	a.Waiting.DropCards = nil
	return a.Next()
}

// SplitRemovals moves those of h.RemoveCards to DropCards that are not the guest's last NICs.
func (a Assignment) SplitRemovals(h Hardware) Hardware {
	if h.TakeBack {
		a.Waiting = Hardware{}
	}
	stay := len(a.Numbered().Nets)
	for slices.Contains(h.RemoveCards, stay-1) {
		stay--
	}
	h = h.clone()
	numbers := h.RemoveCards
	h.RemoveCards = nil
	for _, n := range numbers {
		if n < stay {
			h.DropCards = append(h.DropCards, n)
		} else {
			h.RemoveCards = append(h.RemoveCards, n)
		}
	}
	return h
}

func (s *Spec) dropCards(numbers []int) (refused string) {
	for _, n := range slices.Backward(sortedSet(numbers)) {
		if n < 0 || n >= len(s.Nets) {
			return fmt.Sprintf("the guest has no NIC %d", n)
		}
		s.Nets = orNone(slices.Delete(s.Nets, n, n+1))
	}
	return ""
}

func sortedSet(numbers []int) []int { return slices.Compact(slices.Sorted(slices.Values(numbers))) }
