package degradation

import "time"

const (
	// starvedAfter is how late a timer must be to show a stall, if the process got hardly any CPU time meanwhile.
	starvedAfter = 10 * time.Millisecond
	// RecentFor is how long a stall or an outage of the link is remembered.
	RecentFor = 10 * time.Second
	// avoidFor is how long no guest moves to a host for speed after that host was persistently slow.
	avoidFor = 10 * time.Minute
)

// Host is what a guest's process has measured of its own host.
type Host struct {
	Silence time.Duration

	CPU, Disk, Journal Level

	busy            Level
	storage         StorageSample
	latency         time.Duration // the mean age of late storage operations
	jitter          time.Duration // the mean delay of timers
	sampled         time.Duration
	stalledUntil    time.Duration
	stall, stallEnd time.Duration // see LastStall
	avoidUntil      time.Duration
}

// Sample is one measurement by a periodic timer.
type Sample struct {
	Now, Period time.Duration
	Delay       time.Duration // of the timer
	CPUTime     time.Duration // that the process has used since the last sample
	Storage     StorageSample
	Busy        bool // a replica is working on its stream instead of waiting for it
}

// Add takes a sample.
func (h *Host) Add(s Sample) {
	// The guest's own load delays timers a little, but uses CPU time. Stalls in firmware are charged as CPU time too,
	// so long delays always count.
	stalled := s.Delay > h.Silence/4 || s.Delay > starvedAfter && s.CPUTime < (s.Now-h.sampled)/4
	if s.Delay+s.Period > h.Silence {
		h.stalledUntil = s.Now + RecentFor
	}
	stall, ago := h.LastStall(s.Now)
	h.stall, h.stallEnd = stall, s.Now-ago
	h.sampled, h.storage = s.Now, s.Storage
	h.jitter += (min(s.Delay, h.Silence) - h.jitter) / 16
	h.CPU.Add(s.Period+s.Delay.Truncate(s.Period), stalled) // including the ticks that were missed
	late := s.Storage.Late > 0 && (!stalled || s.Storage.Hung > bulkTime)
	if late {
		h.latency += (s.Storage.Late - h.latency) / 16
	}
	h.Disk.Add(s.Period, late && !s.Storage.Journal)
	h.Journal.Add(s.Period, late && s.Storage.Journal)
	h.busy.Add(s.Period, s.Busy)
	if h.CPU.persists() || h.Disk.persists() || h.Journal.persists() {
		h.avoidUntil = s.Now + avoidFor
	}
}

// LastStall returns the latest stall that could have caused a failover, and how long ago it ended. A shorter one soon
// after does not replace it.
func (h Host) LastStall(now time.Duration) (stall, ago time.Duration) {
	if gap := now - h.sampled; h.sampled != 0 && gap > h.Silence*3/4 && (gap > h.stall || now-h.stallEnd > RecentFor) {
		return gap, 0
	}
	return h.stall, now - h.stallEnd
}

// Tolerance returns how much of a measured latency may be due to scheduling.
func (h Host) Tolerance() time.Duration { return h.Silence/100 + 4*h.jitter }

// Hung returns how long the storage has not responded.
func (h Host) Hung() time.Duration { return h.storage.Hung }

// SuspectsDisk reports whether the replica should test its own storage, because the guest may have to move there.
func (h Host) SuspectsDisk() bool { return h.Disk.Percent() >= highPercent }

// Impaired reports whether a lost stream may be this host's own fault, or the host would run the guest badly.
func (h Host) Impaired(now time.Duration) bool {
	r := h.Report(now)
	return r.Stalled || max(r.CPU, r.Storage) >= highPercent || h.storage.Late > h.Silence
}

// Report is the health summary that a replica sends to its primary.
type Report struct {
	CPU, Storage uint8 // percent of the time that they were late
	Busy         uint8 // percent of the time spent working on the stream
	Stalled      bool  // the process recently did not run for the silence timeout
	Avoid        bool  // the host was persistently slow recently
	// DiskTest is how long a recent test write took, or 0 if there was none.
	DiskTest time.Duration
}

// Report summarizes the host, except for DiskTest.
func (h Host) Report(now time.Duration) Report {
	return Report{
		CPU: h.CPU.Percent(), Storage: h.Disk.Percent() + h.Journal.Percent(), Busy: h.busy.Percent(),
		Stalled: now < h.stalledUntil || h.sampled != 0 && now-h.sampled > h.Silence, Avoid: now < h.avoidUntil,
	}
}

// StorageWorks reports whether the replica has verified its storage. An idle replica would not notice by itself that it
// hangs.
func (r Report) StorageWorks() bool { return r.DiskTest > 0 && r.DiskTest < HangLimit/2 }
