package placement

import "maps"

// Storage is a number of bytes for each named storage. Ledgers share it, so it is never changed in place.
type Storage map[string]int64

// needsNamed is needs for one named storage.
func (g *Guest) needsNamed(host int, storage string) int64 {
	for _, c := range g.Copies {
		if c.Host == host {
			return max(0, g.Named[storage]-c.Named[storage])
		}
	}
	return g.Named[storage]
}

// after returns a host's free space after adding the given number of copies of a guest.
func (free Storage) after(g *Guest, host int, copies int64) Storage {
	if len(g.Named) == 0 {
		return free
	}
	left := maps.Clone(free)
	for storage := range left {
		left[storage] -= copies * g.needsNamed(host, storage)
	}
	return left
}

// short reports whether a guest's disks don't fit. A host that lacks a storage is Ineligible instead.
func (free Storage) short(g *Guest, host int) bool {
	for storage := range g.Named {
		if left, has := free[storage]; has && g.needsNamed(host, storage) > max(left, 0) {
			return true
		}
	}
	return false
}

// isNewOn reports whether a host has none of a guest's disk data.
func (g *Guest) isNewOn(host int) bool {
	for storage, bytes := range g.Named {
		if g.needsNamed(host, storage) < bytes {
			return false
		}
	}
	return g.needs(host) == g.Disk
}
