package hostrules

// The areas, as people find them in a report.
const (
	AreaMachine   = "System and kernel"
	AreaKVM       = "KVM"
	AreaProcessor = "CPU"
	AreaMemory    = "Memory"
	AreaClock     = "Clock"
	AreaDisks     = "Disks"
	AreaNetwork   = "Network"
	AreaPower     = "Watchdog and fencing"
	AreaLimits    = "Limits"
	AreaGuests    = "Test guests"
)
