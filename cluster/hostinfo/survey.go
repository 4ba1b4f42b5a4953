package hostinfo

// Survey is what a host tells of itself. Its JSON form is the API's.
type Survey struct {
	Host    string  `json:"host"`
	Version string  `json:"version"`
	Machine Machine `json:"machine"`

	MemoryBytes          uint64 `json:"memory_bytes"`
	MemoryAvailableBytes uint64 `json:"memory_available_bytes"`

	StateDir string `json:"state_dir"`
	// StateDevice is the block device under it, "sda2"; empty: the file system does not tell.
	StateDevice    string `json:"state_device,omitempty"`
	StateFreeBytes uint64 `json:"state_free_bytes"`
	// Flush is how long a write took until it was durable there.
	Flush Times `json:"flush"`
	// NoGuests says why this host can run no guest, whatever it is; empty: it can.
	NoGuests string `json:"no_guests,omitempty"`

	// Problem says why the directory can't be looked at, or written.
	Problem string `json:"problem,omitempty"`

	Networks []Network `json:"networks"`
	Links    []Link    `json:"links"`
	// SilenceMs is how long a peer may be silent until this host asks for its guests.
	SilenceMs float64 `json:"silence_ms"`
	// Synchronized says that a time service keeps this host's clock.
	Synchronized bool `json:"synchronized"`
	// Clock compares its clock with that of the daemon that was asked; missing where that is its own.
	Clock *Clock `json:"clock,omitempty"`
}

// Machine is who it is.
type Machine struct {
	Vendor          string `json:"vendor,omitempty"`
	Product         string `json:"product,omitempty"`
	Serial          string `json:"serial,omitempty"`
	Firmware        string `json:"firmware,omitempty"`
	Processor       string `json:"processor,omitempty"`
	Processors      int    `json:"processors,omitempty"` // logical ones
	Kernel          string `json:"kernel,omitempty"`
	OperatingSystem string `json:"operating_system,omitempty"`
}

// Times are samples of how long something took, in milliseconds.
type Times struct {
	P50     float64 `json:"p50_ms"`
	Worst   float64 `json:"worst_ms"`
	Samples int     `json:"samples"`
}

// Network is a network that guests of this host can be on.
type Network struct {
	Name   string `json:"name"`   // as guests name it
	Bridge string `json:"bridge"` // that it is here
	MTU    int    `json:"mtu,omitempty"`
	// Cut says why nothing leaves the host by the bridge; empty: something can, as far as cables tell.
	Cut string `json:"cut,omitempty"`
	// Missing says that there is no such bridge.
	Missing bool `json:"missing,omitempty"`
}

// Link is this host's end of a replication link.
type Link struct {
	Address   string `json:"address"`
	Interface string `json:"interface,omitempty"` // empty: no interface has the address
	MTU       int    `json:"mtu,omitempty"`
	Mbps      int    `json:"mbps,omitempty"` // that the cable has; 0: nobody knows
}

// Clock compares another host's clocks with this one's, at one moment.
type Clock struct {
	AheadMs  float64 `json:"ahead_ms"`  // the other's wall clock
	WithinMs float64 `json:"within_ms"` // by how much that may be wrong, at most
	// HereNs and ThereNs are both hosts' uncorrected clocks. Of two comparisons they tell how the rates differ.
	HereNs  int64 `json:"here_ns"`
	ThereNs int64 `json:"there_ns"`
}
