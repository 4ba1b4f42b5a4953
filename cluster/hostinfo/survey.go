package hostinfo

// Survey is a host's inventory. Its JSON form is part of the API.
type Survey struct {
	Host    string  `json:"host"`
	Version string  `json:"version"`
	Machine Machine `json:"machine"`

	MemoryBytes          uint64 `json:"memory_bytes"`
	MemoryAvailableBytes uint64 `json:"memory_available_bytes"`

	StateDir string `json:"state_dir"`
	// StateDevice is the block device of StateDir, like "sda2", or empty if it is unknown.
	StateDevice    string `json:"state_device,omitempty"`
	StateFreeBytes uint64 `json:"state_free_bytes"`
	// Flush is the latency of a durable write there.
	Flush Times `json:"flush"`
	// NoGuests is why this host cannot run any guest, or empty if it can.
	NoGuests string `json:"no_guests,omitempty"`

	// Problem is why the directory cannot be read or written.
	Problem string `json:"problem,omitempty"`

	Networks []Network `json:"networks"`
	Links    []Link    `json:"links"`
	// SilenceMs is how long a peer may be silent before this host requests a failover of its guests.
	SilenceMs float64 `json:"silence_ms"`
	// Synchronized is true if a time service disciplines this host's clock.
	Synchronized bool `json:"synchronized"`
	// Clock compares its clock with that of the queried daemon. It is nil for that daemon's own host.
	Clock *Clock `json:"clock,omitempty"`
}

// Machine identifies a host's hardware and operating system.
type Machine struct {
	Vendor          string `json:"vendor,omitempty"`
	Product         string `json:"product,omitempty"`
	Serial          string `json:"serial,omitempty"`
	Firmware        string `json:"firmware,omitempty"`
	Processor       string `json:"processor,omitempty"`
	Processors      int    `json:"processors,omitempty"` // logical CPUs
	Kernel          string `json:"kernel,omitempty"`
	OperatingSystem string `json:"operating_system,omitempty"`
}

// Times summarizes latency samples, in milliseconds.
type Times struct {
	P50     float64 `json:"p50_ms"`
	Worst   float64 `json:"worst_ms"`
	Samples int     `json:"samples"`
}

// Network is a network available to this host's guests.
type Network struct {
	Name   string `json:"name"`   // the name that guests use
	Bridge string `json:"bridge"` // the bridge on this host
	MTU    int    `json:"mtu,omitempty"`
	// Cut is why the bridge has no uplink, or empty if the carrier state shows one.
	Cut string `json:"cut,omitempty"`
	// Missing is true if the bridge does not exist.
	Missing bool `json:"missing,omitempty"`
}

// Link is this host's end of a replication link.
type Link struct {
	Address   string `json:"address"`
	Interface string `json:"interface,omitempty"` // empty if no interface has the address
	MTU       int    `json:"mtu,omitempty"`
	Mbps      int    `json:"mbps,omitempty"` // link speed; 0 if unknown
}

// Clock is one comparison of another host's clocks with this host's.
type Clock struct {
	AheadMs  float64 `json:"ahead_ms"`  // offset of the other's wall clock
	WithinMs float64 `json:"within_ms"` // error bound of AheadMs
	// HereNs and ThereNs are the two hosts' raw clocks. Two comparisons give the drift between them.
	HereNs  int64 `json:"here_ns"`
	ThereNs int64 `json:"there_ns"`
}
