package control

// SetupFile is the path of the JSON-encoded Setup in an emulated host.
const SetupFile = "/host.json"

// BatchVariable names an environment variable of process 1 that makes the host avoid context switches.
const BatchVariable = "POLLUX_BATCH"

// SeedBytes is the length of Setup.Seed, which is the size of Linux's entropy pool.
const SeedBytes = 32

// Setup is the configuration that an emulated host applies at boot.
type Setup struct {
	Name string
	// Port is the port of the control channel: PortName, or the name of a serial port.
	Port string
	// Seed is entropy for the host's kernel. An emulated machine may have none of its own, so two hosts would draw the
	// same random numbers.
	Seed  []byte
	Cards []NIC
	Disks []Disk
}

// NIC is a network interface.
type NIC struct {
	MAC     string
	Name    string // the name to assign
	Bridge  string // if set, the NIC joins this bridge, which gets the address
	Address string // in CIDR notation
}

// Disk is a disk with an ext4 file system.
type Disk struct {
	Serial   string
	Mount    string // mount point; empty for none
	ReadOnly bool
}
