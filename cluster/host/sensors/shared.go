package sensors

import (
	"os"
	"time"

	"golang.org/x/sys/unix"

	"github.com/pollux-ha/pollux/storage/reflink"
)

// sharing is the last count of a file's shared blocks.
type sharing struct {
	bytes uint64
	due   time.Time
}

// countShared updates the counts that are due, one file at a time. A count takes longer with every extent, so each file
// gets a thousandth of the time, but at least one count per hour. The caller has set r.counting.
func (r *FileSystems) countShared(places []Place) {
	defer r.counting.Store(false)
	for _, p := range places {
		r.mu.Lock()
		due := r.known[p].reflink && time.Now().After(r.shared[p].due)
		r.mu.Unlock()
		if !due {
			continue
		}
		began := time.Now()
		bytes := sharedBytes(p.Path)
		r.mu.Lock()
		r.shared[p] = sharing{bytes, time.Now().Add(min(1000*time.Since(began), time.Hour))}
		r.mu.Unlock()
	}
}

// sharedBytes counts what it can read. Other checks report an unreadable disk.
func sharedBytes(path string) uint64 {
	f, err := os.OpenFile(path, os.O_RDONLY|unix.O_NONBLOCK, 0)
	if err != nil {
		return 0
	}
	defer f.Close()
	info, err := f.Stat()
	if err != nil || !info.Mode().IsRegular() {
		return 0
	}
	n, _ := reflink.SharedBytes(f, info.Size())
	return uint64(n)
}
