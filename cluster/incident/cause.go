package incident

import (
	"cmp"
	"fmt"
	"strings"
	"time"

	"github.com/pollux-ha/pollux/cluster/raftstate"
	"github.com/pollux-ha/pollux/internal/textfmt"
)

const (
	// clockError is how far the clocks of two members may differ before a stall is no longer matched with a failover.
	clockError = 2 * time.Second
	// fenceWindow is how long after a failover a fencing is attributed to it.
	fenceWindow = 10 * time.Minute
	// notablePressure and notableLatencyMS are the lowest values that an explanation mentions.
	notablePressure, notableLatencyMS = 20, 100
)

// diagnosis is the cause of one effect.
type diagnosis struct {
	cause                      Cause
	title, explanation, action string
	clues                      []Step
}

func (d *diagnosis) rank() int { return map[Cause]int{Unknown: -2, Unreachable: -1}[d.cause] }

// reportedCauses maps the codes that hosts report. Any other is a HostFault.
var reportedCauses = map[raftstate.Cause]Cause{raftstate.CauseNetwork: Network, raftstate.CauseStall: Stall, raftstate.CauseMemory: Memory, raftstate.CauseDisk: Disk}

// ownCause returns the cause that the record alone shows.
func (r *Record) ownCause() Cause {
	switch {
	case r.Mark == MarkCrash:
		return GuestCrash
	case r.Mark == MarkMemoryRepair:
		return Memory
	case r.Mark == MarkDiskRepair:
		return Disk
	case !r.Reported:
		return Unknown
	}
	return cmp.Or(reportedCauses[cmp.Or(r.Cause, CauseOfText(r.Reason))], HostFault)
}

// advice holds the title and the action for each cause. HOST and GUEST are placeholders.
var advice = map[Cause][2]string{
	Unknown:     {"Host HOST stopped running a guest", "Check that HOST is up and reachable. If the cause stays unknown, create a support bundle."},
	Unreachable: {"Host HOST failed", "Check the power and network of HOST and bring it back. Protection then resumes automatically."},
	HostDown:    {"Host HOST failed", "Find the reason in the management controller's log of HOST and in its system journal."},
	HostFault:   {"Host HOST reported a fault", "Check the kernel log of HOST, and run `pollux qualify` there."},
	Process:     {"A guest's process died on host HOST", "Check HOST for out-of-memory kills. If nothing killed the process, report it with a support bundle."},
	Stall:       {"A guest's process stalled on host HOST", "Check HOST for overload, swapping and firmware pauses. If stalls can't be avoided, raise the silence timeout."},
	Network:     {"A network connection of host HOST failed", "Check the cables, NICs and switch ports of both hosts."},
	Disk:        {"Host HOST had a disk fault", "Check the free space, disks and controller of HOST, and replace what is failing."},
	Memory:      {"Host HOST had a memory error", "Check the memory error counters of HOST, and replace the module if errors recur."},
	GuestCrash:  {"Guest GUEST crashed", "Check the guest's console and its own logs."},
}

func (x *index) diagnose(r *Record) diagnosis {
	d, host := diagnosis{cause: r.ownCause()}, r.host()
	switch {
	case r.Effect == ReplicaLost:
		return d
	case r.Reported, r.Mark == MarkCrash:
		d.explanation = fmt.Sprintf("Host %s reported: %s.", host, reason(r.Reason))
	case d.cause == Memory:
		d.explanation = fmt.Sprintf("Guest memory on %s was damaged.", host)
	case d.cause == Disk:
		d.explanation = fmt.Sprintf("Disk blocks on %s were unreadable or corrupt.", host)
	default:
		d = x.investigate(r)
	}
	names := strings.NewReplacer("HOST", host, "GUEST", r.Guest)
	d.title, d.action = cmp.Or(d.title, names.Replace(advice[d.cause][0])), names.Replace(advice[d.cause][1])
	return d
}

// investigate determines why a host lost a guest without reporting a reason.
func (x *index) investigate(r *Record) (d diagnosis) {
	host, at := r.host(), r.At()
	clue := func(c *Record, text string) *Record {
		if c != nil {
			d.clues = append(d.clues, Step{c.At(), text})
		}
		return c
	}
	gone := clue(first(x.between(MarkUnreachable, host, at.Add(-correlationWindow-r.delay()), at.Add(correlationWindow))), "The cluster lost contact with "+host)
	fenced := clue(first(x.between(MarkFenced, host, at, at.Add(fenceWindow))), "Host "+host+" was fenced")
	back := clue(x.about(MarkMeasurements, r), "Host "+host+" came back")
	exit := clue(x.about(MarkExit, r), "The process of "+r.Guest+" on "+host+" exited")
	hung := clue(x.about(MarkHung, r), "The process of "+r.Guest+" on "+host+" did not respond, and was killed")
	samples, recovery := x.samples(host, r), x.recovery(r)
	peak := peakAround(samples, at)
	survived := len(samples) > 0 && samples[len(samples)-1].At.Sub(at) > clockError
	stall, ran := x.stallBefore(r)
	hostStall := time.Duration(peak.StallMS) * time.Millisecond
	conclude := func(c Cause, format string, a ...any) { d.cause, d.explanation = c, fmt.Sprintf(format, a...) }
	switch {
	case stall > 0 && hostStall > stall/2:
		conclude(Stall, "Both the daemon and the guest's process on %s stalled, the process for %s.", host, seconds(stall))
		d.title = "Host " + host + " stalled"
	case stall > 0:
		conclude(Stall, "The guest's process on %s stalled for %s, so its replica took over.", host, seconds(stall))
	case ran && (peak.Retransmissions > 0 || peak.Isolated):
		conclude(Network, "The guest's process on %s kept running, but its replication traffic did not reach %s.", host, r.To)
	case hung != nil && !ran:
		conclude(Stall, "The guest's process on %s stalled until it was killed.", host)
	case exit != nil && !ran:
		conclude(Process, "The guest's process on %s exited unexpectedly: %s.", host, reason(cmp.Or(exit.Reason, "it was killed, or left no message")))
	case survived && peak.Isolated && gone != nil && hostStall < time.Second:
		conclude(Network, "Host %s kept running, but was cut off from the cluster.", host)
	case back != nil && (fenced != nil || survived || x.about(markLoser, r) != nil): // the host was still up after the failover
		conclude(Unknown, "Host %s stopped responding and was restarted later. The original cause is unknown.", host)
		d.title = "Host " + host + " failed"
	case back != nil && back.Rebooted:
		conclude(HostDown, "Host %s rebooted without a shutdown: it lost power, was reset, or its kernel crashed.", host)
	case back != nil:
		conclude(HostDown, "The daemon and the guests' processes on %s all ended, without a reboot.", host)
	case gone != nil && (survived || recovery != nil && recovery.To == host):
		conclude(Unknown, "Host %s stopped responding for a while. The cause is unknown: it has recorded nothing that explains it.", host)
		d.title = "Host " + host + " failed"
	case gone != nil:
		conclude(Unreachable, "Host %s stopped responding. The cause is unknown until it is back.", host)
	default:
		conclude(Unknown, "The cause is unknown: %s has recorded nothing that explains it.", host)
	}
	d.explanation += notable(host, peak)
	return d
}

// stallBefore returns the stall of the old primary that explains a failover, or else whether it is known to have run
// all the time.
func (x *index) stallBefore(r *Record) (stall time.Duration, ran bool) {
	loser := x.about(markLoser, r)
	if loser == nil {
		return 0, false
	}
	stall, asked := time.Duration(loser.StallMS)*time.Millisecond, r.At()
	if m := x.moves[key{name: r.Guest, term: r.Term}]; m != nil && m.Survivor != nil && m.Survivor.DecideUS != nil {
		asked = asked.Add(-time.Duration(*m.Survivor.DecideUS) * time.Microsecond) // without a quorum the decision comes much later
	}
	switch ended := loser.StallEnded; {
	case stall == 0 || asked.Sub(ended) > correlationWindow:
		return 0, true
	case asked.Sub(ended) > clockError || ended.Add(-stall).Sub(asked) > clockError:
		return 0, false
	}
	return stall, false
}

// peakAround returns the highest values, and the total retransmissions, of the samples that cover or adjoin a point in
// time.
func peakAround(samples []Sample, at time.Time) (p Sample) {
	for n, s := range samples {
		if at.Sub(s.At) > SampleInterval || n > 0 && samples[n-1].At.Sub(at) > SampleInterval {
			continue
		}
		p.StallMS, p.DiskLatencyMS = max(p.StallMS, s.StallMS), max(p.DiskLatencyMS, s.DiskLatencyMS)
		p.CPUPressure, p.MemoryPressure = max(p.CPUPressure, s.CPUPressure), max(p.MemoryPressure, s.MemoryPressure)
		p.IOPressure, p.Isolated = max(p.IOPressure, s.IOPressure), p.Isolated || s.Isolated
		p.Retransmissions += s.Retransmissions
	}
	return p
}

// notable returns a sentence about unusual measurements, or "".
func notable(host string, p Sample) string {
	var found []string
	add := func(value, least int64, format string) {
		if value >= least {
			found = append(found, fmt.Sprintf(format, value))
		}
	}
	add(int64(p.CPUPressure), notablePressure, "CPU pressure %d %%")
	add(int64(p.MemoryPressure), notablePressure, "memory pressure %d %%")
	add(int64(p.IOPressure), notablePressure, "I/O pressure %d %%")
	add(p.DiskLatencyMS, notableLatencyMS, "disk latency %d ms")
	if p.Retransmissions > 0 {
		found = append(found, textfmt.Count(int(p.Retransmissions), "TCP retransmission"))
	}
	if len(found) == 0 {
		return ""
	}
	return fmt.Sprintf(" Measured on %s at the time: %s.", host, strings.Join(found, ", "))
}
