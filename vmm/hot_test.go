package vmm

import (
	"math/bits"
	"math/rand/v2"
	"slices"
	"testing"
)

// A page that the guest writes all the time is seldom watched, another nearly always, and all are at rest.
func TestHotPages(t *testing.T) {
	seed := rand.Uint64()
	t.Logf("seed %d", seed)
	rng := rand.New(rand.NewPCG(seed, 0))
	const words, epochs = 3 * hotFor, 2000
	var h hotPages
	h.init(words, defaultMaxHot)
	var log, often [words]uint64 // KVM's record; what this guest writes in each epoch
	for i := range often {
		often[i] = rng.Uint64() & rng.Uint64()
	}
	faults, without, idle := 0, 0, 0
	for epoch := range epochs {
		var written [words]uint64
		if epoch < epochs/2 {
			for i := range written {
				written[i] = often[i] | rng.Uint64()&rng.Uint64()&rng.Uint64()&rng.Uint64()&rng.Uint64()
				faults += bits.OnesCount64(written[i] &^ log[i])
				without += bits.OnesCount64(written[i])
				log[i] |= written[i]
			}
		}
		h.next()
		hot := 0
		for i := range log {
			if log[i] != 0 {
				log[i] &^= h.watch(i, log[i], 0)
			}
			hot += bits.OnesCount64(log[i])
			idle += bits.OnesCount64(log[i] &^ often[i])
		}
		if hot != h.count {
			t.Fatalf("epoch %d: %d pages are not watched, %d are counted", epoch, hot, h.count)
		}
	}
	if faults > without/4 {
		t.Errorf("%d writes are noticed one by one, of %d", faults, without)
	}
	if idle > without/50 {
		t.Errorf("%d times a page that is seldom written was not watched, beside %d writes", idle, without)
	}
	if h.count != 0 {
		t.Errorf("%d pages of a guest at rest are not watched", h.count)
	}
}

func TestHotPagesAreFew(t *testing.T) {
	const words = 2 * defaultMaxHot / 64
	var h hotPages
	h.init(words, defaultMaxHot)
	for range 10 {
		h.next()
		for i := range words {
			h.watch(i, ^uint64(0), 0)
		}
	}
	if h.count < defaultMaxHot/2 || h.count >= defaultMaxHot+64 {
		t.Errorf("%d pages are not watched, %d should be the most", h.count, defaultMaxHot)
	}
	before := h.count
	h.next()
	for i := range words {
		if again := h.watch(i, ^uint64(0), ^uint64(0)); again != ^uint64(0) {
			t.Fatalf("discarded pages of word %d are not watched: %#x", i, ^again)
		}
	}
	if h.count != 0 {
		t.Errorf("%d of %d are left", h.count, before)
	}
}

// Hot pages count as written, and what is written ends epochs. That must stop when the guest does.
func TestAnIdleGuestHasNoHotPages(t *testing.T) {
	for _, rings := range []int{0, 1} {
		m, log, _ := newLoggedMachine(t, 4<<20, rings)
		if err := m.dirty.empty(); err != nil {
			t.Fatal(err)
		}
		c := NewCapture(8)
		// epoch reports whether anything counts as written after it.
		epoch := func(writes bool) bool {
			if writes {
				log.write(100, false)
			}
			c.Differ = unchanged(func(uint32, []byte) bool { return !writes })
			if err := pauseOf(m).Capture(c); err != nil {
				t.Fatal(err)
			}
			if writes != slices.Contains(c.Pages, 100) {
				t.Fatalf("%d lists: written: %t, and captured: %v", rings, writes, c.Pages)
			}
			n, err := m.DirtyCount()
			if err != nil {
				t.Fatal(err)
			}
			return n > 0
		}
		for range hotAfter {
			epoch(true)
		}
		if busy, idle := epoch(true), epoch(false); !busy || idle {
			t.Errorf("%d lists: the page is hot while it is written: %t, and afterwards: %t", rings, busy, idle)
		}
		epoch(true) // it is watched again
	}
}
