// Package timeseries keeps the load of guests and hosts, and what protection has cost them, for the last hour, day and month. Plots are made of it.
//
// It is pure. Whoever hears of a host gives a Store its counters and the time. Counters may come at any pace: what they have grown by is
// spread evenly over the time between. A time of which nobody has told is not known, which is something else than zero.
package timeseries

// Line is something that is measured.
type Line uint8

// Lines. Shares go from 0 to 1, and cores are seconds of processor time a second.
const (
	Epochs  Line = iota // a second
	Pause               // of the guest for an epoch, in ms
	Latency             // that holding output has added, in ms
	Dirty               // bytes a second
	Stream              // bytes a second

	CPU           // the share of its processors that a guest or a host has used
	CPUPeak       // the highest CPU between two readings
	CPUWait       // the share of time in which a thread of a host waited for a processor
	GuestCores    // that guests' own code has taken
	OverheadCores // that checkpoints and devices have taken; on a host, replicas too
	ReplicaCores
	CPUs // that a host has

	Memory        // bytes of the host's that are in use
	MemoryInGuest // by the guest's own word
	ReplicaMemory
	MemoryTotal // that a host has

	DiskRead // bytes a second, like the next three
	DiskWritten
	NetReceived
	NetSent
	lines
)

// names are those of the lines in answers.
var names = [lines]string{
	Epochs: "epochs_per_second", Pause: "pause_ms", Latency: "added_latency_ms", Dirty: "dirty_bytes_per_second", Stream: "stream_bytes_per_second",
	CPU: "cpu_ratio", CPUPeak: "cpu_peak_ratio", CPUWait: "cpu_wait_ratio", GuestCores: "guest_cores", OverheadCores: "overhead_cores",
	ReplicaCores: "replica_cores", CPUs: "cpus",
	Memory: "memory_bytes", MemoryInGuest: "memory_in_guest_bytes", ReplicaMemory: "replica_memory_bytes", MemoryTotal: "memory_total_bytes",
	DiskRead: "disk_read_bytes_per_second", DiskWritten: "disk_written_bytes_per_second",
	NetReceived: "net_received_bytes_per_second", NetSent: "net_sent_bytes_per_second",
}

// String is the line's name in answers.
func (l Line) String() string { return names[l] }

// Kind is what a reading is of.
type Kind uint8

// Kinds. Files have these numbers.
const (
	Host Kind = iota
	Primary
	Replica
	kinds
)

// linesOf are those that are kept of each kind. Files have them in this order, so a new one goes to the end.
var linesOf = [kinds][]Line{
	Host: {CPU, CPUPeak, CPUWait, GuestCores, OverheadCores, CPUs, Memory, ReplicaMemory, MemoryTotal, DiskRead, DiskWritten, NetReceived, NetSent},
	Primary: {Epochs, Pause, Latency, Dirty, Stream, CPU, CPUPeak, GuestCores, OverheadCores, Memory, MemoryInGuest,
		DiskRead, DiskWritten, NetReceived, NetSent},
	Replica: {ReplicaCores, ReplicaMemory},
}

// Guest is a guest, and no later one of its name.
type Guest struct {
	Name    string `json:"name"`
	Created uint64 `json:"created"`
}

// Key is a host, or a guest's process on it.
type Key struct {
	Kind  Kind
	Host  string
	Guest Guest // zero: it is the host
}

// Reading is what a host says of itself or of a process.
type Reading struct {
	Key
	// Source tells apart those who count: the counters of another one have nothing to do with the last ones.
	Source  string
	Amounts [lines]Amount
}

// Amount is what a reading has of a line. The zero value is nothing.
type Amount struct {
	told       bool
	level      bool
	value, per float64
}

// Level is an amount that stands for itself.
func Level(v float64) Amount { return Amount{told: true, level: true, value: v} }

// Counted is an amount of two counters, such as bytes and seconds. The line is the growth of the first for each unit that the second has grown.
func Counted(v, per float64) Amount { return Amount{told: true, value: v, per: per} }

// unknown stands for a value that nobody knows. All others are 0 or more.
const unknown = -1

// between is what has happened from one reading to the next. False: they are not of the same counters.
func between(a, b *Reading) (values [lines]float64, ok bool) {
	if a.Source != b.Source {
		return values, false
	}
	for l := range lines {
		was, is := a.Amounts[l], b.Amounts[l]
		switch values[l] = unknown; {
		case is.level:
			values[l] = is.value
		case !was.told || !is.told:
		case is.value < was.value || is.per < was.per:
			return values, false
		case is.per > was.per:
			values[l] = (is.value - was.value) / (is.per - was.per)
		}
	}
	// The kernel counts in ticks, and one more may fall into a short time than fits there.
	values[CPU], values[CPUWait] = min(values[CPU], 1), min(values[CPUWait], 1)
	values[CPUPeak] = values[CPU]
	return values, true
}

// means are those of all lines over some time; of CPUPeak it is the most.
type means struct{ sum, seconds [lines]float64 }

func (m *means) add(l Line, v, seconds float64) {
	switch {
	case !(v >= 0) || seconds <= 0: // NaN too
	case l == CPUPeak:
		m.sum[l], m.seconds[l] = max(m.sum[l], v), 1
	default:
		m.sum[l] += v * seconds
		m.seconds[l] += seconds
	}
}

func (m *means) of(l Line) float64 {
	if m.seconds[l] == 0 {
		return unknown
	}
	return m.sum[l] / m.seconds[l]
}
