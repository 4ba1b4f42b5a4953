package hostinfo

// Offer is a host's capacity for guests' copies.
type Offer struct {
	Room        string   `json:"room,omitempty"`
	Labels      []string `json:"labels,omitempty"`
	MemoryBytes uint64   `json:"memory_bytes"` // total available to guests
	CPUs        int      `json:"cpus"`
	// Copies is the space that each guest's disks use there, including leftover copies.
	Copies map[string]uint64 `json:"copies,omitempty"`
	// NamedCopies is the same by guest and named storage. Copies does not include it.
	NamedCopies map[string]map[string]uint64 `json:"named_copies,omitempty"`
	// Lacks lists the guest requirements that the host does not meet, as admission.Needs names them.
	Lacks []string `json:"lacks,omitempty"`
}

// Placing is what a member knows about placement that Raft does not.
type Placing struct {
	// Refused lists, by guest, the hosts that have recently failed it. They are not retried for a while.
	Refused map[string][]string `json:"refused,omitempty"`
	// Replaces lists the hosts that the member is replacing at an operator's request.
	Replaces []string `json:"replaces,omitempty"`
}
