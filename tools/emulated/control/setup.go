package control

// SetupFile holds a Setup, in an emulated host.
const SetupFile = "/host.json"

// BatchVariable, if process 1 has it, makes the host avoid context switches.
const BatchVariable = "POLLUX_BATCH"

// SeedBytes is the length of Setup.Seed: as much as Linux's random number generator holds.
const SeedBytes = 32

// Setup is what an emulated host does at its start.
type Setup struct {
	Name string
	// Port is where the control channel is: PortName, or the name of a serial port.
	Port string
	// Seed is randomness for the host's kernel: an emulated machine may have none of its own, and then two hosts draw the same numbers.
	Seed  []byte
	Cards []Card
	Disks []Disk
}

// Card is a network card.
type Card struct {
	MAC     string
	Name    string // that it gets
	Bridge  string // that it is put on; it then has the address
	Address string // with the length of the prefix
}

// Disk is a disk with an ext4 file system.
type Disk struct {
	Serial   string
	Mount    string // where; empty: nowhere
	ReadOnly bool
}
