package hostrules

// The areas, which are the headings of a report.
const (
	AreaMachine = "System and kernel"
	AreaKVM     = "KVM"
	AreaCPU     = "CPU"
	AreaMemory  = "Memory"
	AreaClock   = "Clock"
	AreaDisks   = "Disks"
	AreaNetwork = "Network"
	AreaPower   = "Watchdog and fencing"
	AreaLimits  = "Limits"
	AreaGuests  = "Test guests"
)
