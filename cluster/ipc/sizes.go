package ipc

import "github.com/pollux-ha/pollux/cluster/raftstate"

// CapPatches is in Hello.Capabilities if the process, as a replica, reads the stream's patch section. Version 0.3.0
// does not.
const CapPatches = "read-patches"

// CapBulk is in Hello.Capabilities if the process, as a replica, accepts lanes and frames that refer to pages. Version
// 0.4.0 does not.
const CapBulk = "read-bulk"

// CapHistory is in Hello.Capabilities if the process, as a replica, accepts deduplicated frames. Version 0.5.0 does not.
const CapHistory = "read-history"

const (
	pageBytes   = 4096
	PagesPerMiB = 1 << 20 / pageBytes
	// MinCachePages and maxCachePages bound the default size of the delta cache, which is an eighth of the guest's memory.
	MinCachePages = 32 * PagesPerMiB
	maxCachePages = 1024 * PagesPerMiB
	// serverCachePages is the minimum for a guest with at least twice that much memory. It holds what a hundred
	// database connections write.
	serverCachePages = 256 * PagesPerMiB
	// budgetPages is each vCPU's share of the dirty budget, for up to budgetCPUs vCPUs. Their threads share the work of
	// a pause.
	budgetPages, budgetCPUs = 4096, 4
	// maxBurstPages is what three epochs of the largest size add to the usual ones.
	maxBurstPages = 384 * PagesPerMiB
)

// Sizes are the limits of a primary's buffers, in pages.
type Sizes struct {
	Cache       int // copies of the pages as last sent
	Hot         int // not write-protected, and compared with the cache in each pause instead
	DirtyBudget int // dirty pages that end an epoch
	Burst       int // for epochs beyond that, and for a memory copy
}

// SizesFor returns a guest's buffer sizes. cachePages is the configured size of the delta cache, or 0 for the default.
func SizesFor(s *raftstate.Spec, cachePages int) Sizes {
	if cachePages == 0 {
		cachePages = min(int(s.MemoryBytes/pageBytes/8), maxCachePages)
		if s.MemoryBytes >= 2*serverCachePages*pageBytes {
			cachePages = max(cachePages, serverCachePages)
		}
	}
	cache := max(min(cachePages, int(s.MemoryBytes/pageBytes)), MinCachePages)
	budget := min(cache/2, budgetPages*min(max(s.CPUs, 1), budgetCPUs))
	// Every pause compares all hot pages, or copies them if it can't make patches.
	return Sizes{Cache: cache, Hot: min(cache/2, 4*budget), DirtyBudget: budget, Burst: min(int(s.MemoryBytes/pageBytes/2), maxBurstPages)}
}

// Sizes returns the buffer sizes of the process.
func (c ProcessConfig) Sizes() Sizes { return SizesFor(&c.Spec, c.CachePages) }

// ExtraBytes estimates how much more memory the buffers take than those of the smallest guest. The epochs in flight
// take 7/4 dirty budgets.
func (s Sizes) ExtraBytes() int64 {
	return int64(s.Cache-MinCachePages+(s.DirtyBudget-budgetPages)*7/4+s.Burst) * pageBytes
}
