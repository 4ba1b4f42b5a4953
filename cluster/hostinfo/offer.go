package hostinfo

// Offer is what a host has for the copies of guests.
type Offer struct {
	Room        string   `json:"room,omitempty"`
	Labels      []string `json:"labels,omitempty"`
	MemoryBytes uint64   `json:"memory_bytes"` // that guests may take in all
	CPUs        int      `json:"cpus"`
	// Copies are the bytes that guests' disks take there, also those that guests have left.
	Copies map[string]uint64 `json:"copies,omitempty"`
	// NamedCopies is the same by guest and named storage. Copies does not include it.
	NamedCopies map[string]map[string]uint64 `json:"named_copies,omitempty"`
	// Lacks are the needs of guests that it does not meet, as admission.Needs names them.
	Lacks []string `json:"lacks,omitempty"`
}

// Placing is what a member knows about placement that Raft does not.
type Placing struct {
	// Refused are hosts that have failed guests lately, by guest. They are not tried for a while.
	Refused map[string][]string `json:"refused,omitempty"`
	// Replaces are the hosts that it is replacing by an operator's order.
	Replaces []string `json:"replaces,omitempty"`
}
