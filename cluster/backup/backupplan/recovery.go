package backupplan

import (
	"cmp"
	"slices"
	"time"
)

// StoredGuest is a guest that has backups in a directory, as its newest readable one describes it.
type StoredGuest struct {
	Name      string    `json:"name"`
	Time      time.Time `json:"time,omitzero"`
	DiskBytes int64     `json:"disk_bytes,omitempty"`
	// UnprotectedMaxSeconds is its availability objective, if it has one.
	UnprotectedMaxSeconds int64    `json:"unprotected_max_seconds,omitempty"`
	StartAfter            []string `json:"start_after,omitempty"`
	// Stopped is true if an operator had stopped it.
	Stopped     bool     `json:"stopped,omitempty"`
	UUID        string   `json:"uuid,omitempty"`
	FormerNames []string `json:"former_names,omitempty"`
}

// WithoutRenamed omits the guests that have a newer backup under another name.
func WithoutRenamed(all []StoredGuest) []StoredGuest {
	return slices.DeleteFunc(slices.Clone(all), func(old StoredGuest) bool {
		return slices.ContainsFunc(all, func(g StoredGuest) bool {
			return g.UUID == old.UUID && g.Time.After(old.Time) && slices.Contains(g.FormerNames, old.Name)
		})
	})
}

// RestoreOrder sorts guests, most important first: those named in first, then by the strictness of their objective,
// then the smallest. Stopped ones come last. Each is preceded by those that it starts after.
func RestoreOrder(guests []StoredGuest, first []string) (order []StoredGuest) {
	position := func(g StoredGuest) uint { return uint(slices.Index(first, g.Name)) }      // absent: last
	objective := func(g StoredGuest) uint64 { return uint64(g.UnprotectedMaxSeconds - 1) } // likewise
	stopped := func(g StoredGuest) int {
		if g.Stopped {
			return 1
		}
		return 0
	}
	guests = slices.SortedFunc(slices.Values(guests), func(a, b StoredGuest) int {
		return cmp.Or(cmp.Compare(position(a), position(b)), stopped(a)-stopped(b), cmp.Compare(objective(a), objective(b)), cmp.Compare(a.DiskBytes, b.DiskBytes), cmp.Compare(a.Name, b.Name))
	})
	seen := map[string]bool{}
	var visit func(StoredGuest)
	visit = func(g StoredGuest) {
		if seen[g.Name] {
			return
		}
		seen[g.Name] = true
		for _, other := range guests {
			if slices.Contains(g.StartAfter, other.Name) {
				visit(other)
			}
		}
		order = append(order, g)
	}
	for _, g := range guests {
		visit(g)
	}
	return order
}
