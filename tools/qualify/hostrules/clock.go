package hostrules

import (
	"fmt"
	"math"
	"slices"
	"strings"
	"time"

	"github.com/pollux-ha/pollux/tools/qualify"
)

// Clock is how the host tells time.
type Clock struct {
	Source     string   // what the kernel uses: "tsc"
	Sources    []string // what it could use
	Hypervisor string   // below this machine; empty: none
	// Constant says that the time stamp counter has one rate at all times, in all states of the processor.
	Constant bool
	// CounterKHz is its rate, as KVM gives it to guests; 0: unknown. Scales says that guests can have another one.
	CounterKHz int
	Scales     bool

	Now time.Time
	// Hardware is what the machine's battery-backed clock says at Now; zero: there is none.
	Hardware time.Time
	// NotBefore is a moment that is certainly over, and Because says how one knows.
	NotBefore time.Time
	Because   string

	Synchronized bool
	// CorrectionPPM is by how much the clock is made faster or slower, in parts of a million.
	CorrectionPPM float64
	ErrorMax      time.Duration // by how much it may be wrong, as the kernel estimates it
}

var (
	askSource  = qualify.Question{ID: "clock.source", Area: AreaClock, Title: "Clock source"}
	askCounter = qualify.Question{ID: "clock.counter", Area: AreaClock, Title: "Time stamp counter"}
	askTime    = qualify.Question{ID: "clock.time", Area: AreaClock, Title: "Date and time"}
	askSync    = qualify.Question{ID: "clock.synchronized", Area: AreaClock, Title: "Synchronization"}
	askRate    = qualify.Question{ID: "clock.rate", Area: AreaClock, Title: "Rate"}
)

const (
	// Quartz crystals keep within 50 ppm; more comes from a counter whose rate was measured wrongly. NTP corrects up to 500.
	ratePPM     = 100
	rateBadPPM  = 450
	hardwareOff = time.Minute
	syncOff     = time.Second
)

// Checks judges it.
func (c Clock) Checks() []qualify.Check {
	checks := []qualify.Check{c.source(), c.counter(), c.time(), c.sync()}
	if c.Synchronized { // else nobody has measured it
		checks = append(checks, c.rate())
	}
	return checks
}

func (c Clock) source() qualify.Check {
	switch {
	case c.Source == "tsc", c.Hypervisor != "" && (c.Source == "kvm-clock" || strings.HasPrefix(c.Source, "hyperv")):
		return askSource.Passed(c.Source)
	case slices.Contains(c.Sources, "tsc"):
		return askSource.Warning(c.Source+", although the TSC is usable: each clock read costs guests a microsecond or more",
			"Remove clocksource= from the kernel command line and reboot.")
	}
	return askSource.Warning(c.Source+": the kernel considers the TSC unstable, so guests have no fast clock, and time may differ slightly between vCPUs",
		"Check the kernel log (dmesg | grep -i tsc). A firmware update often helps. Use the kernel option tsc=reliable only if the counters are known to be stable.")
}

func (c Clock) counter() qualify.Check {
	seen := "constant"
	if c.CounterKHz > 0 {
		seen += fmt.Sprintf(", %.3f MHz", float64(c.CounterKHz)/1000)
	}
	if !c.Constant && c.Hypervisor != "" {
		return askCounter.Skipped("in a virtual machine, this depends on the underlying host")
	}
	if !c.Constant {
		return askCounter.Warning("its frequency varies with CPU power states, so guests that use it keep time incorrectly",
			"Use only kvm-clock as the clock source in guests, or use a CPU from the last fifteen years.")
	}
	if c.CounterKHz == 0 {
		return askCounter.Passed(seen)
	}
	if c.Scales {
		return askCounter.Passed(seen + "; TSC scaling is supported")
	}
	return askCounter.Passed(seen + "; TSC scaling is not supported, so both hosts of a pair need the same frequency")
}

func (c Clock) time() qualify.Check {
	const advice = "Set the clock, install an NTP client (Debian: apt install chrony), and restart the daemon."
	now := c.Now.UTC().Format(time.DateTime + " UTC")
	if c.Now.Before(c.NotBefore) {
		return askTime.Failed(fmt.Sprintf("%s, which must be wrong: %s, at %s. This host will reject other members' certificates",
			now, c.Because, c.NotBefore.UTC().Format(time.DateTime+" UTC")), advice)
	}
	if c.Hardware.IsZero() {
		return askTime.Passed(now)
	}
	off := c.Now.Sub(c.Hardware)
	switch {
	case off.Abs() <= hardwareOff:
		return askTime.Passed(now + "; the hardware clock agrees")
	case off.Abs() < 15*time.Hour && nearQuarter(off):
		return askTime.Passed(now + "; the hardware clock uses local time")
	case c.Synchronized:
		return askTime.Warning(fmt.Sprintf("%s; the hardware clock is off by %v, and would be used after a power failure until the network is up", now, off.Abs().Round(time.Second)),
			"As root: hwclock --systohc. If the problem recurs, replace the mainboard battery.")
	}
	return askTime.Failed(fmt.Sprintf("%s; the hardware clock shows %s, and neither clock is synchronized", now, c.Hardware.UTC().Format(time.DateTime+" UTC")), advice)
}

// nearQuarter says whether a difference is one between time zones.
func nearQuarter(d time.Duration) bool {
	return (d - d.Round(15*time.Minute)).Abs() <= hardwareOff
}

func (c Clock) sync() qualify.Check {
	const advice = "Install an NTP client (Debian: apt install chrony) and configure reachable time servers. Use the same servers on both hosts and the witness."
	switch {
	case !c.Synchronized:
		return askSync.Failed("the clock is not synchronized: event log times cannot be compared between hosts, and certificates are rejected if it drifts too far", advice)
	case c.ErrorMax > syncOff:
		return askSync.Warning(fmt.Sprintf("it may be off by %v", c.ErrorMax.Round(100*time.Millisecond)), "Check that the time servers respond (chronyc sources, or timedatectl timesync-status).")
	}
	return askSync.Passed(fmt.Sprintf("synchronized; maximum error %v", c.ErrorMax.Round(100*time.Microsecond)))
}

func (c Clock) rate() qualify.Check {
	direction := "slow"
	if c.CorrectionPPM < 0 {
		direction = "fast"
	}
	off := math.Abs(c.CorrectionPPM)
	seen := fmt.Sprintf("%.1f ppm %s, which is corrected", off, direction)
	const advice = "The kernel miscalibrated the TSC frequency: update the firmware and kernel. Guest clocks have the same error."
	switch {
	case off > rateBadPPM:
		return askRate.Failed(seen+" only up to the limit: the clock still drifts", advice)
	case off > ratePPM:
		return askRate.Warning(seen, advice)
	}
	return askRate.Passed(seen)
}
