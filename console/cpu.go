package console

// CPU describes the CPU model that a host can offer to guests, or that a guest sees.
type CPU struct {
	Policy   string   `json:"policy,omitempty"` // of a guest: "pair", "host", "x86-64-v3"
	Vendor   string   `json:"vendor"`
	Family   int      `json:"family"`
	Model    int      `json:"model"`
	Stepping int      `json:"stepping"`
	Brand    string   `json:"brand"`
	Level    string   `json:"level"`    // the highest x86-64 micro-architecture level that the features reach
	Features []string `json:"features"` // as Linux names them
	XCR0     string   `json:"xcr0"`     // extended state, hexadecimal
	PhysBits int      `json:"phys_bits"`
	TSCKHz   int      `json:"tsc_khz"`
	HyperV   bool     `json:"hyperv,omitempty"` // a guest sees Hyper-V's interface; a host offers it
	// Hosts only:
	TSCScaling bool   `json:"tsc_scaling,omitempty"`
	MSRList    string `json:"msr_list,omitempty"` // a digest of the registers that its KVM lists
	Kernel     string `json:"kernel,omitempty"`
	Microcode  string `json:"microcode,omitempty"`
	// Problem is the reason why the CPU is unknown.
	Problem string `json:"problem,omitempty"`
}

// SetCPURequest changes or recomputes a stopped guest's CPU model: POST /api/v1/guests/{name}/cpu.
type SetCPURequest struct {
	Policy   string `json:"policy,omitempty"` // empty: recompute with the current policy
	HyperV   *bool  `json:"hyperv,omitempty"` // expose the Hyper-V interface; nil: unchanged
	Operator string `json:"operator,omitempty"`
	DryRun   bool   `json:"dry_run,omitempty"`
	// Revision, if set, is the one that the change is based on. If it is no longer current, the error has CodeOutdated.
	Revision string `json:"revision,omitempty"`
}
