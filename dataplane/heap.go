package dataplane

import (
	"runtime"
	"runtime/debug"
	"runtime/metrics"
)

// garbageBytes is how much garbage may accumulate between two collections.
const garbageBytes = 10 << 20

// boundGarbage makes every later collection start after garbageBytes. By default one starts when the garbage equals the
// live heap. A replica's heap is so small that it would be collected many times a second, and a primary would use twice
// the memory of its large buffers.
func boundGarbage() {
	live := []metrics.Sample{{Name: "/gc/heap/live:bytes"}}
	metrics.Read(live)
	debug.SetGCPercent(garbagePercent(live[0].Value.Uint64()))
	// The object is unreachable, so the next collection triggers the cleanup. It holds a pointer, or the tiny allocator
	// could put it in one block with a live object.
	runtime.AddCleanup(new(*byte), func(struct{}) { boundGarbage() }, struct{}{})
}

// garbagePercent returns garbageBytes as a percentage of the live heap.
func garbagePercent(live uint64) int {
	const (
		minLive = 4 << 20 // the runtime's minimum heap size
		// minPercent applies when a guest has hundreds of megabytes buffered, which makes each collection slower.
		minPercent = 10
	)
	return max(int(100*garbageBytes/max(live, minLive)), minPercent)
}
