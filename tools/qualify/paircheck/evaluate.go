package paircheck

import (
	"fmt"
	"math"
	"slices"
	"strings"

	"github.com/pollux-ha/pollux/cluster/host/inventory"
	"github.com/pollux-ha/pollux/cluster/hostinfo"
	"github.com/pollux-ha/pollux/cluster/placement/eligibility"
	"github.com/pollux-ha/pollux/cluster/raftstate"
	"github.com/pollux-ha/pollux/console"
	"github.com/pollux-ha/pollux/internal/textfmt"
	"github.com/pollux-ha/pollux/tools/qualify"
)

// The areas, which are the headings of a report.
const (
	areaCluster   = "Cluster"
	areaCPUs      = "CPU compatibility"
	areaLinks     = "Replication links"
	areaClocks    = "Clock agreement"
	areaCapacity  = "Disks and capacity"
	areaNetwork   = "Guest network"
	areaFailovers = "Takeovers"
)

var (
	membersQuestion    = qualify.Question{ID: "pair.members", Area: areaCluster, Title: "Members"}
	versionsQuestion   = qualify.Question{ID: "pair.versions", Area: areaCluster, Title: "Versions"}
	quarantineQuestion = qualify.Question{ID: "pair.kept-out", Area: areaCluster, Title: "Quarantine"}
	clockQuestion      = qualify.Question{ID: "pair.clock", Area: areaClocks, Title: "Difference"}
	clockSyncQuestion  = qualify.Question{ID: "pair.clock.kept", Area: areaClocks, Title: "Synchronization"}
	clockRateQuestion  = qualify.Question{ID: "pair.clock.rate", Area: areaClocks, Title: "Rates"}
	flushQuestion      = qualify.Question{ID: "pair.disk", Area: areaCapacity, Title: "Flushes"}
	diskSpaceQuestion  = qualify.Question{ID: "pair.disk.room", Area: areaCapacity, Title: "Disk space"}
	memoryQuestion     = qualify.Question{ID: "pair.memory", Area: areaCapacity, Title: "Memory"}
)

// evaluateMembers checks the cluster that decides which host runs a guest.
func evaluateMembers(s *console.ClusterStatus, quarantined []raftstate.Quarantine, here, there string) []qualify.Check {
	checks := []qualify.Check{evaluateQuorum(s), evaluateVersions(s.Members)}
	for _, o := range quarantined {
		if o.Host == here || o.Host == there {
			checks = append(checks, quarantineQuestion.Failed(eligibility.QuarantineText(o), fmt.Sprintf("Repair the host, then: `pollux member reset %s`.", textfmt.Shell(o.Host))))
		}
	}
	return checks
}

func evaluateQuorum(s *console.ClusterStatus) qualify.Check {
	q := s.Quorum
	seen := fmt.Sprintf("%d of %d voters are reachable", q.Reachable, q.Voters)
	witness := slices.ContainsFunc(s.Members, func(m console.Member) bool { return m.Role == "witness" })
	switch {
	case !q.Healthy:
		return membersQuestion.Failed(seen+": no quorum", "Bring the missing voters back online (pollux status lists them).")
	case !witness && len(s.Members) < 3:
		return membersQuestion.Failed(seen+", and there is no witness: failover is impossible if a host fails",
			"Add a witness on a small, separate server: pollux token w --role witness.")
	case q.Tolerates == 0:
		return membersQuestion.Failed(seen+": one more failure loses quorum", "Bring the missing voters back online, or add another witness.")
	case !witness:
		return membersQuestion.Warning(seen+", none is a witness: a host failure may require an election", "Add a witness: pollux token w --role witness.")
	}
	return membersQuestion.Passed(seen + ", including a witness")
}

func evaluateVersions(members []console.Member) qualify.Check {
	var all []string
	same := true
	for _, m := range members {
		all = append(all, m.Name+" "+m.Version)
		same = same && m.Version == members[0].Version
	}
	if !same {
		return versionsQuestion.Failed("versions differ: "+strings.Join(all, ", "),
			"Upgrade all members to the same version, one at a time. Guests keep running.")
	}
	return versionsQuestion.Passed(members[0].Version + " on all members")
}

// Limits for the difference between the clocks, in milliseconds, and between their rates.
const (
	clockGoodMs     = 50
	clockBadMs      = 1000
	rateGoodPPM     = 100
	rateBadPPM      = 250
	maxRateErrorPPM = 100 // a less accurate measurement is meaningless
)

func evaluateClocks(a, b *console.Survey) []qualify.Check {
	var unsynchronized []string
	for _, s := range []*console.Survey{a, b} {
		if !s.Synchronized {
			unsynchronized = append(unsynchronized, s.Host)
		}
	}
	syncCheck := clockSyncQuestion.Passed("both clocks are synchronized")
	if len(unsynchronized) > 0 {
		syncCheck = clockSyncQuestion.Warning("the clock is not synchronized on "+strings.Join(unsynchronized, " and "),
			"Install an NTP client there (Debian: apt install chrony), with the same time servers as on the other members.")
	}
	return []qualify.Check{evaluateClock(a.Host, b.Host, b.Clock), syncCheck}
}

func evaluateClock(here, there string, c *hostinfo.Clock) qualify.Check {
	if c == nil {
		return clockQuestion.NotDone(there+" did not report its time", "Check its daemon log.")
	}
	const advice = "Compare both with an accurate clock (date -u), correct the wrong one, and install an NTP client (Debian: apt install chrony)."
	direction := "ahead of"
	if c.AheadMs < 0 {
		direction = "behind"
	}
	off := math.Abs(c.AheadMs)
	seen := fmt.Sprintf("the clock of %s is %s %s that of %s, ± %s", there, duration(off), direction, here, duration(c.WithinMs))
	switch certain := off - c.WithinMs; {
	case certain > clockBadMs:
		return clockQuestion.Failed(seen+": the hosts' event logs are inconsistent, and a guest restarted on the other host sees a different time", advice)
	case certain > clockGoodMs:
		return clockQuestion.Warning(seen+": events from the two hosts cannot be ordered reliably", advice)
	}
	return clockQuestion.Passed(seen)
}

func evaluateClockRate(here, there string, first, last *hostinfo.Clock) qualify.Check {
	if first == nil || last == nil {
		return clockRateQuestion.NotDone(there+" did not report its time", "Check its daemon log.")
	}
	ppm, within := inventory.RatePPM(first, last)
	if within > maxRateErrorPPM {
		return clockRateQuestion.Skipped(fmt.Sprintf("the measurement is only accurate to %.0f ppm", within))
	}
	direction := "faster"
	if ppm < 0 {
		direction = "slower"
	}
	seen := fmt.Sprintf("the clock of %s runs %.1f ppm %s than that of %s, ± %.1f", there, math.Abs(ppm), direction, here, within)
	const advice = "One kernel miscalibrated its TSC frequency: run pollux qualify on each host to find which (clock.rate). Update its firmware and kernel."
	switch certain := math.Abs(ppm) - within; {
	case certain > rateBadPPM:
		return clockRateQuestion.Failed(seen+": a guest's clock rate changes at each failover by more than NTP can correct", advice)
	case certain > rateGoodPPM:
		return clockRateQuestion.Warning(seen, advice)
	}
	return clockRateQuestion.Passed(seen)
}

// Limits for flush latency, in milliseconds. The cluster's decisions wait for a flush.
const (
	flushGoodMs, flushWorstGoodMs = 10, 100
	flushBadMs, flushWorstBadMs   = 100, 500
)

func evaluateDisks(hosts ...*console.Survey) []qualify.Check {
	var checks []qualify.Check
	for _, s := range hosts {
		q := flushQuestion
		q.Machine = s.Host
		checks = append(checks, evaluateDisk(q, s))
	}
	return checks
}

func evaluateDisk(q qualify.Question, s *console.Survey) qualify.Check {
	if s.Problem != "" {
		return q.Failed(s.Problem, "Fix the reported problem.")
	}
	f := s.Flush
	where := s.StateDir
	if s.StateDevice != "" {
		where += " (" + s.StateDevice + ")"
	}
	seen := fmt.Sprintf("a write to %s is durable after %s", where, formatTimes(f))
	figure := figure("flush", f, flushGoodMs)
	const advice = "Find the source of the disk load, or move state_dir to faster storage: an SSD with power-loss protection, or a controller with a protected cache."
	switch {
	case f.P50 > flushBadMs || f.Worst > flushWorstBadMs:
		return q.Failed(seen+": failover waits for this write", advice).With(figure)
	case f.P50 > flushGoodMs || f.Worst > flushWorstGoodMs:
		return q.Warning(seen+": this adds to the failover time", advice).With(figure)
	}
	return q.Passed(seen).With(figure)
}

const (
	// What a test guest needs on each host. Memory covers guest RAM, the replica's staging buffer and the process. Disk
	// space covers its disk and the journal.
	trialMemory = 256 << 20
	trialDisk   = 512 << 20
	// Others need the rest: a host is short of memory when less than a fiftieth is left.
	memoryReserveDivisor = 50
)

// evaluateCapacity checks that both hosts have capacity for a test guest in addition to their guests.
func evaluateCapacity(hosts ...*console.Survey) []qualify.Check {
	var checks []qualify.Check
	for _, s := range hosts {
		memory, disk := memoryQuestion, diskSpaceQuestion
		memory.Machine, disk.Machine = s.Host, s.Host
		if seen := textfmt.Size(s.MemoryAvailableBytes) + " available"; s.MemoryAvailableBytes < trialMemory+s.MemoryBytes/memoryReserveDivisor {
			checks = append(checks, memory.NotDone(seen+": not enough for even a small additional guest", "Move a guest away or add memory, then run it again."))
		} else {
			checks = append(checks, memory.Passed(seen))
		}
		if seen := fmt.Sprintf("%s free in %s", textfmt.Size(s.StateFreeBytes), s.StateDir); s.StateFreeBytes < trialDisk {
			checks = append(checks, disk.NotDone(seen+": not enough for another guest", "Free up disk space. Disks of deleted guests are in "+s.StateDir+"/deleted."))
		} else {
			checks = append(checks, disk.Passed(seen))
		}
	}
	return checks
}

// figure returns a measurement in milliseconds with its target, which is 0 if there is none.
func figure(name string, t hostinfo.Times, target float64) qualify.Figure {
	f := qualify.Figure{Name: name, Unit: "ms", Value: t.P50, Samples: t.Samples}
	if t.Samples > 1 {
		f.Worst = &t.Worst
	}
	if target > 0 {
		f.Target = &target
	}
	return f
}

// formatTimes formats the median, and the worst value if there are several samples.
func formatTimes(t hostinfo.Times) string {
	if t.Samples < 2 {
		return duration(t.P50)
	}
	return fmt.Sprintf("%s, %s at worst", duration(t.P50), duration(t.Worst))
}

// duration formats milliseconds in a suitable unit.
func duration(ms float64) string {
	switch {
	case ms >= 3_000_000:
		return fmt.Sprintf("%.1f h", ms/3_600_000)
	case ms >= 120_000:
		return fmt.Sprintf("%.0f min", ms/60_000)
	case ms >= 10_000:
		return fmt.Sprintf("%.0f s", ms/1000)
	case ms >= 1000:
		return fmt.Sprintf("%.1f s", ms/1000)
	case ms >= 10:
		return fmt.Sprintf("%.0f ms", ms)
	}
	return fmt.Sprintf("%.2g ms", ms)
}
