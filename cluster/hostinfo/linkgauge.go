package hostinfo

// LinkGauge is the measurement of a replication link between two hosts, taken by the first.
type LinkGauge struct {
	Link int    `json:"link"` // from 0, in the order of replication_addresses
	From string `json:"from"` // addresses
	To   string `json:"to"`
	// By is the packets' actual source address, if it differs from From.
	By string `json:"by,omitempty"`
	// Problem is why the measurement failed, usually because no packet arrives.
	Problem   string `json:"problem,omitempty"`
	RoundTrip Times  `json:"round_trip"`
	// PacketBytes is the largest packet that passes, and MTU the largest that the interfaces at both ends accept.
	PacketBytes int `json:"packet_bytes"`
	MTU         int `json:"mtu"`
	// OutBytes and InBytes are the throughput in bytes per second.
	OutBytes float64 `json:"out_bytes_per_second"`
	InBytes  float64 `json:"in_bytes_per_second"`
	// Ports has a test of each host's replication_ports. It is empty if a host runs an earlier version.
	Ports []PortTest `json:"ports,omitempty"`
}

// PortTest is the result of connecting to a host's replication_ports from the other end of a link.
type PortTest struct {
	Host  string `json:"host"`  // the one that listens
	Range string `json:"range"` // its replication_ports
	// Tried are the lowest and highest free port of the range.
	Tried []int `json:"tried,omitempty"`
	// Blocked are the tried ports that could not be reached.
	Blocked []int `json:"blocked,omitempty"`
	// Problem is why the host could not listen.
	Problem string `json:"problem,omitempty"`
}
