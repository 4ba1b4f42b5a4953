package restorepoints

import (
	"fmt"
	"maps"
	"slices"
)

type counts map[string]struct{ succeeded, tried int }

func (c counts) add(name string, succeeded bool) {
	n := c[name]
	if n.tried++; succeeded {
		n.succeeded++
	}
	c[name] = n
}

// report fails a run in which a kind of operation was nearly always refused.
func (r *run) report() {
	fmt.Printf("succeeded / tried in %d steps, with %d writes and %d reads of %d points\n", r.number, r.writer.acks.Load(), r.reads, len(r.known))
	for _, name := range slices.Sorted(maps.Keys(r.counts)) {
		n := r.counts[name]
		fmt.Printf("%5d / %-5d %s\n", n.succeeded, n.tried, name)
		if n.succeeded < max(1, n.tried/6) {
			r.t.Errorf("%s: too few succeeded", name)
		}
	}
}
