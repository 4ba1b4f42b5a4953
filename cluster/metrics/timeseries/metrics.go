// Package timeseries stores the load of guests and hosts, and the overhead of protection, for the last hour, day and
// month. It is the source of the plots.
//
// It is pure: the caller passes a host's counters and the time to a Store. Readings may arrive at any interval, and
// their growth is spread evenly over the time between them. A period without readings is unknown, which differs from
// zero.
package timeseries

// Metric is a measured quantity.
type Metric uint8

// The metrics. Ratios go from 0 to 1, and cores are CPU seconds per second.
const (
	Epochs  Metric = iota // per second
	Pause                 // guest pause per epoch, in ms
	Latency               // added by holding output, in ms
	Dirty                 // bytes per second
	Stream                // bytes per second

	CPU           // utilization of a guest's or host's CPUs
	CPUPeak       // the highest CPU value of any interval between readings
	CPUWait       // ratio of time in which a host thread waited for a CPU
	GuestCores    // used by guest code
	OverheadCores // used by checkpoints and devices; on a host, also by replicas
	ReplicaCores
	CPUs // number of CPUs of a host

	Memory        // host memory in use, in bytes
	MemoryInGuest // as reported by the guest
	ReplicaMemory
	MemoryTotal // of a host

	DiskRead // bytes per second, like the next three
	DiskWritten
	NetReceived
	NetSent
	numMetrics
)

// names holds the metrics' names in responses.
var names = [numMetrics]string{
	Epochs: "epochs_per_second", Pause: "pause_ms", Latency: "added_latency_ms", Dirty: "dirty_bytes_per_second", Stream: "stream_bytes_per_second",
	CPU: "cpu_ratio", CPUPeak: "cpu_peak_ratio", CPUWait: "cpu_wait_ratio", GuestCores: "guest_cores", OverheadCores: "overhead_cores",
	ReplicaCores: "replica_cores", CPUs: "cpus",
	Memory: "memory_bytes", MemoryInGuest: "memory_in_guest_bytes", ReplicaMemory: "replica_memory_bytes", MemoryTotal: "memory_total_bytes",
	DiskRead: "disk_read_bytes_per_second", DiskWritten: "disk_written_bytes_per_second",
	NetReceived: "net_received_bytes_per_second", NetSent: "net_sent_bytes_per_second",
}

// String returns the metric's name in responses.
func (l Metric) String() string { return names[l] }

// Kind is the subject of a reading.
type Kind uint8

// The kinds. Their numbers are part of the file format.
const (
	Host Kind = iota
	Primary
	Replica
	numKinds
)

// metricsOf lists the metrics stored for each kind. Files use this order, so append new ones at the end.
var metricsOf = [numKinds][]Metric{
	Host: {CPU, CPUPeak, CPUWait, GuestCores, OverheadCores, CPUs, Memory, ReplicaMemory, MemoryTotal, DiskRead, DiskWritten, NetReceived, NetSent},
	Primary: {Epochs, Pause, Latency, Dirty, Stream, CPU, CPUPeak, GuestCores, OverheadCores, Memory, MemoryInGuest,
		DiskRead, DiskWritten, NetReceived, NetSent},
	Replica: {ReplicaCores, ReplicaMemory},
}

// Guest identifies a guest. Created distinguishes it from a later one of the same name.
type Guest struct {
	Name    string `json:"name"`
	Created uint64 `json:"created"`
}

// Key identifies a host, or a guest's process on it.
type Key struct {
	Kind  Kind
	Host  string
	Guest Guest // zero for the host itself
}

// Reading holds the values that a host reports for itself or a process.
type Reading struct {
	Key
	// Source identifies the producer of the counters. Counters from different sources are not comparable.
	Source  string
	Amounts [numMetrics]Amount
}

// Amount is a reading's value of one metric. The zero Amount means absent.
type Amount struct {
	present    bool
	gauge      bool
	value, per float64
}

// Gauge returns an instantaneous value.
func Gauge(v float64) Amount { return Amount{present: true, gauge: true, value: v} }

// Rate returns a pair of counters, such as bytes and seconds. The metric is the growth of v divided by the growth of
// per.
func Rate(v, per float64) Amount { return Amount{present: true, value: v, per: per} }

// unknown marks a missing value. All other values are at least 0.
const unknown = -1

// between returns the metrics for the interval between two readings. It returns false if their counters are not
// comparable.
func between(a, b *Reading) (values [numMetrics]float64, ok bool) {
	if a.Source != b.Source {
		return values, false
	}
	for l := range numMetrics {
		was, is := a.Amounts[l], b.Amounts[l]
		switch values[l] = unknown; {
		case is.gauge:
			values[l] = is.value
		case !was.present || !is.present:
		case is.value < was.value || is.per < was.per:
			return values, false
		case is.per > was.per:
			values[l] = (is.value - was.value) / (is.per - was.per)
		}
	}
	// The kernel counts in ticks, so a short interval can appear to exceed 100 %.
	values[CPU], values[CPUWait] = min(values[CPU], 1), min(values[CPUWait], 1)
	values[CPUPeak] = values[CPU]
	return values, true
}

// means accumulates the time-weighted mean of each metric, and the maximum of CPUPeak.
type means struct{ sum, seconds [numMetrics]float64 }

func (m *means) add(l Metric, v, seconds float64) {
	switch {
	case !(v >= 0) || seconds <= 0: // NaN too
	case l == CPUPeak:
		m.sum[l], m.seconds[l] = max(m.sum[l], v), 1
	default:
		m.sum[l] += v * seconds
		m.seconds[l] += seconds
	}
}

func (m *means) of(l Metric) float64 {
	if m.seconds[l] == 0 {
		return unknown
	}
	return m.sum[l] / m.seconds[l]
}
