package hostinfo

// Load holds a host's cumulative counters, so any two readings give the load between them, however rarely they are
// taken.
type Load struct {
	// Began identifies the daemon instance. The counters restart with the next one.
	Began int64 `json:"began"`
	// AtMs is when the counters were read, by a monotonic clock.
	AtMs int64 `json:"at_ms"`

	CPUs int `json:"cpus"`
	// BusyMs is the busy part of AllMs, summed over all CPUs.
	BusyMs int64 `json:"busy_ms"`
	AllMs  int64 `json:"all_ms"`
	// GuestsMs and OverheadMs sum the Usage of all guest processes, including those that have exited.
	GuestsMs   int64 `json:"guests_ms"`
	OverheadMs int64 `json:"overhead_ms"`
	// WaitMs is how long some runnable thread waited for a CPU, or nil if the kernel does not report it.
	WaitMs *int64 `json:"wait_ms,omitempty"`

	MemoryBytes    uint64 `json:"memory_bytes"`
	AvailableBytes uint64 `json:"available_bytes"`

	// Disk and Net count physical devices only. They are nil if the host has none.
	Disk *Bytes `json:"disk,omitempty"`
	Net  *Bytes `json:"net,omitempty"`
}

// Bytes counts the bytes read or received (In), and written or sent (Out).
type Bytes struct {
	In  uint64 `json:"in"`
	Out uint64 `json:"out"`
}

// Usage is the resource usage of a guest's process.
type Usage struct {
	// AllMs is its CPU time, and GuestMs the part spent in guest code. The rest is overhead: checkpoints and devices,
	// or maintaining a replica.
	AllMs       int64  `json:"all_ms"`
	GuestMs     int64  `json:"guest_ms"`
	MemoryBytes uint64 `json:"memory_bytes"` // resident
}
