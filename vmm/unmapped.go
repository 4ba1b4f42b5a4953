package vmm

import (
	"fmt"
	"slices"
	"sync"

	"go.uber.org/zap"
)

// busAccess is a port or MMIO access without its data, packed for atomic use: the address, the size in four bits, and
// two flags.
type busAccess uint64

const (
	portAccess  busAccess = 0
	mmioAccess  busAccess = 1
	writeAccess busAccess = 2
)

func (a busAccess) at(addr uint64, size int, write bool) busAccess {
	if write {
		a |= writeAccess
	}
	return a | busAccess(addr)<<6 | busAccess(size)<<2
}

func (a busAccess) String() string {
	kinds := [...]string{"port read", "MMIO read", "port write", "MMIO write"}
	return fmt.Sprintf("%s %#x size=%d", kinds[a&3], uint64(a>>6), uint64(a>>2&15))
}

// unmappedMax bounds the distinct accesses that are kept, because a guest may scan all addresses.
const unmappedMax = 128

// unmappedLogged bounds those that are logged at debug level.
const unmappedLogged = 1024

// unmappedLog counts accesses to addresses without a device. New addresses replace the oldest: a guest hangs at its
// last one.
type unmappedLog struct {
	mu      sync.Mutex // not the device lock, which may be what hangs
	entries [unmappedMax]unmappedEntry
	index   map[busAccess]*unmappedEntry
	added   int
}

type unmappedEntry struct {
	access busAccess
	count  uint64
}

func (l *unmappedLog) note(a busAccess, log *zap.Logger) {
	l.mu.Lock()
	defer l.mu.Unlock()
	e := l.index[a]
	if e == nil {
		if l.index == nil {
			l.index = map[busAccess]*unmappedEntry{}
		}
		e = &l.entries[l.added%unmappedMax]
		delete(l.index, e.access)
		*e, l.index[a] = unmappedEntry{access: a}, e
		if l.added++; l.added <= unmappedLogged {
			log.Debug("the guest probes for a device that does not exist", zap.Stringer("access", a))
		}
	}
	e.count++
}

// lines lists the accesses in the order of their first occurrence.
func (l *unmappedLog) lines() (lines []string) {
	l.mu.Lock()
	entries, added := l.entries, l.added
	l.mu.Unlock()
	if added > unmappedMax {
		lines = append(lines, fmt.Sprintf("(%d older entries were dropped)", added-unmappedMax))
	}
	for _, e := range slices.Concat(entries[added%unmappedMax:], entries[:added%unmappedMax]) {
		if e.count > 0 {
			lines = append(lines, fmt.Sprintf("%v count=%d", e.access, e.count))
		}
	}
	return lines
}
