package memory

import (
	"maps"
	"math/rand/v2"
	"slices"
	"sync"
	"testing"
)

// A set holds what a map would, wherever its pages lie.
func TestPageSet(t *testing.T) {
	seed := rand.Uint64()
	t.Logf("seed %d", seed)
	rng := rand.New(rand.NewPCG(seed, 0))
	for _, pages := range []int{1, 64, 65, 4096, 4097, 300_000, 64*64*64*3 + 5} {
		s, want := NewPageSet(pages), map[int]bool{}
		for range 2000 {
			p, near := rng.IntN(pages), rng.Uint64()
			switch rng.IntN(5) {
			case 0:
				s.Remove(p/64, near)
				for b := range 64 {
					if near&(1<<b) != 0 {
						delete(want, p/64*64+b)
					}
				}
			case 1:
				to := p/64 + rng.IntN(100)
				s.Clear(p/64, to)
				maps.DeleteFunc(want, func(q int, _ bool) bool { return q >= p/64*64 && q < to*64 })
			default:
				s.Add(p/64, 1<<(p%64))
				want[p] = true
			}
			if q := rng.IntN(pages); s.Has(q) != want[q] {
				t.Fatalf("of %d: page %d is in the set: %t", pages, q, s.Has(q))
			}
		}
		if got := slices.Collect(s.Pages()); !slices.Equal(got, slices.Sorted(maps.Keys(want))) {
			t.Fatalf("of %d: %v", pages, got)
		}
		s.Clear(0, s.Words())
		if s.Next(0) != s.Words() {
			t.Errorf("of %d: word %d is left", pages, s.Next(0))
		}
	}
}

// What is marked while another takes marks is found by him, or the next time.
func TestMarksAreNotLost(t *testing.T) {
	const pages, each = 64 * 64 * 64 * 2, 20000
	m := newAtomicPageSet(pages)
	var writers sync.WaitGroup
	seeds := [2]uint64{rand.Uint64(), rand.Uint64()}
	t.Logf("seeds %d", seeds)
	for _, seed := range seeds {
		writers.Go(func() {
			rng := rand.New(rand.NewPCG(seed, 0))
			for range each {
				m.add(rng.IntN(pages/97) * 97)
			}
		})
	}
	over := make(chan struct{})
	go func() { writers.Wait(); close(over) }()
	found := NewPageSet(pages)
	take := func() { m.words(true, func(i int) { found.Add(i, m.levels[0][i].Swap(0)) }) }
	for done := false; !done; {
		select {
		case <-over:
			done = true
		default:
		}
		take()
	}
	want := map[int]bool{}
	for _, seed := range seeds {
		rng := rand.New(rand.NewPCG(seed, 0))
		for range each {
			want[rng.IntN(pages/97)*97] = true
		}
	}
	if got := slices.Collect(found.Pages()); !slices.Equal(got, slices.Sorted(maps.Keys(want))) {
		t.Errorf("%d pages were found, %d were marked", len(got), len(want))
	}
}
