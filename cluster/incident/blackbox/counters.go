package blackbox

import (
	"time"

	"github.com/prometheus/procfs"
	"github.com/prometheus/procfs/blockdevice"

	"github.com/pollux-ha/pollux/cluster/incident"
)

// counters is one reading of the kernel's counters. Those that it lacks are 0.
type counters struct {
	at              time.Time
	cpu, memory, io time.Duration // pressure stall totals
	retransmissions int64
	disks           map[string]blockdevice.IOStats
}

func readCounters(proc string) counters {
	c := counters{at: time.Now(), disks: map[string]blockdevice.IOStats{}}
	fs, err := procfs.NewFS(proc)
	if err != nil {
		return c
	}
	for resource, total := range map[string]*time.Duration{"cpu": &c.cpu, "memory": &c.memory, "io": &c.io} {
		if p, err := fs.PSIStatsForResource(resource); err == nil && p.Some != nil {
			*total = time.Duration(p.Some.Total) * time.Microsecond
		}
	}
	if self, err := fs.Self(); err == nil {
		if s, err := self.Snmp(); err == nil && s.RetransSegs != nil {
			c.retransmissions = int64(*s.RetransSegs)
		}
	}
	if devices, err := blockdevice.NewFS(proc, proc); err == nil { // nothing is read from /sys
		all, _ := devices.ProcDiskstats()
		for _, d := range all {
			c.disks[d.DeviceName] = d.IOStats
		}
	}
	return c
}

func (c counters) since(before counters) incident.Sample {
	elapsed := max(c.at.Sub(before.at), time.Millisecond)
	percent := func(d time.Duration) int { return min(max(int(100*d/elapsed), 0), 100) }
	s := incident.Sample{
		At: c.at.UTC().Truncate(time.Millisecond), Retransmissions: max(0, c.retransmissions-before.retransmissions),
		CPUPressure: percent(c.cpu - before.cpu), MemoryPressure: percent(c.memory - before.memory), IOPressure: percent(c.io - before.io),
	}
	for name, is := range c.disks {
		was, known := before.disks[name]
		switch done := int64(is.ReadIOs + is.WriteIOs - was.ReadIOs - was.WriteIOs); {
		case known && done > 0:
			s.DiskLatencyMS = max(s.DiskLatencyMS, int64(is.ReadTicks+is.WriteTicks-was.ReadTicks-was.WriteTicks)/done)
		case done == 0 && was.IOsInProgress > 0 && is.IOsInProgress > 0: // the disk hangs
			s.DiskLatencyMS = max(s.DiskLatencyMS, elapsed.Milliseconds())
		}
	}
	return s
}
