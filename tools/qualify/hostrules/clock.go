package hostrules

import (
	"fmt"
	"math"
	"slices"
	"strings"
	"time"

	"github.com/pollux-ha/pollux/tools/qualify"
)

// Clock describes the host's timekeeping.
type Clock struct {
	Source     string   // the kernel's current clock source, e.g. "tsc"
	Sources    []string // the available clock sources
	Hypervisor string   // empty on bare metal
	// Constant is true if the TSC has the same rate in all CPU states.
	Constant bool
	// CounterKHz is the TSC rate that KVM gives to guests, or 0 if unknown. Scales is true if guests can have a
	// different rate.
	CounterKHz int
	Scales     bool

	Now time.Time
	// Hardware is the reading of the RTC at Now, or zero if there is no RTC.
	Hardware time.Time
	// NotBefore is a time that is certainly in the past, and NotBeforeReason explains why.
	NotBefore       time.Time
	NotBeforeReason string

	Synchronized bool
	// CorrectionPPM is how much the kernel speeds up or slows down the clock, in parts per million.
	CorrectionPPM float64
	MaxError      time.Duration // the kernel's estimate of the clock's maximum error
}

var (
	sourceQuestion  = qualify.Question{ID: "clock.source", Area: AreaClock, Title: "Clock source"}
	counterQuestion = qualify.Question{ID: "clock.counter", Area: AreaClock, Title: "Time stamp counter"}
	timeQuestion    = qualify.Question{ID: "clock.time", Area: AreaClock, Title: "Date and time"}
	syncQuestion    = qualify.Question{ID: "clock.synchronized", Area: AreaClock, Title: "Synchronization"}
	rateQuestion    = qualify.Question{ID: "clock.rate", Area: AreaClock, Title: "Rate"}
)

const (
	// Quartz crystals stay within 50 ppm, so a larger error comes from a miscalibrated TSC. NTP corrects up to 500 ppm.
	rateWarnPPM            = 100
	rateFailPPM            = 450
	maxHardwareClockOffset = time.Minute
	maxSyncError           = time.Second
)

// Checks evaluates the clock.
func (c Clock) Checks() []qualify.Check {
	checks := []qualify.Check{c.source(), c.counter(), c.time(), c.sync()}
	if c.Synchronized { // otherwise the rate has not been measured
		checks = append(checks, c.rate())
	}
	return checks
}

func (c Clock) source() qualify.Check {
	switch {
	case c.Source == "tsc", c.Hypervisor != "" && (c.Source == "kvm-clock" || strings.HasPrefix(c.Source, "hyperv")):
		return sourceQuestion.Passed(c.Source)
	case slices.Contains(c.Sources, "tsc"):
		return sourceQuestion.Warning(c.Source+", although the TSC is usable: each clock read costs guests a microsecond or more",
			"Remove clocksource= from the kernel command line and reboot.")
	}
	return sourceQuestion.Warning(c.Source+": the kernel considers the TSC unstable, so guests have no fast clock, and time may differ slightly between vCPUs",
		"Check the kernel log (dmesg | grep -i tsc). A firmware update often helps. Use the kernel option tsc=reliable only if the counters are known to be stable.")
}

func (c Clock) counter() qualify.Check {
	seen := "constant"
	if c.CounterKHz > 0 {
		seen += fmt.Sprintf(", %.3f MHz", float64(c.CounterKHz)/1000)
	}
	if !c.Constant && c.Hypervisor != "" {
		return counterQuestion.Skipped("in a virtual machine, this depends on the underlying host")
	}
	if !c.Constant {
		return counterQuestion.Warning("its frequency varies with CPU power states, so guests that use it keep time incorrectly",
			"Use only kvm-clock as the clock source in guests, or use a CPU from the last fifteen years.")
	}
	if c.CounterKHz == 0 {
		return counterQuestion.Passed(seen)
	}
	if c.Scales {
		return counterQuestion.Passed(seen + "; TSC scaling is supported")
	}
	return counterQuestion.Passed(seen + "; TSC scaling is not supported, so both hosts of a pair need the same frequency")
}

func (c Clock) time() qualify.Check {
	const advice = "Set the clock, install an NTP client (Debian: apt install chrony), and restart the daemon."
	now := c.Now.UTC().Format(time.DateTime + " UTC")
	if c.Now.Before(c.NotBefore) {
		return timeQuestion.Failed(fmt.Sprintf("%s, which must be wrong: %s, at %s. This host will reject other members' certificates",
			now, c.NotBeforeReason, c.NotBefore.UTC().Format(time.DateTime+" UTC")), advice)
	}
	if c.Hardware.IsZero() {
		return timeQuestion.Passed(now)
	}
	off := c.Now.Sub(c.Hardware)
	switch {
	case off.Abs() <= maxHardwareClockOffset:
		return timeQuestion.Passed(now + "; the hardware clock agrees")
	case off.Abs() < 15*time.Hour && isZoneOffset(off):
		return timeQuestion.Passed(now + "; the hardware clock uses local time")
	case c.Synchronized:
		return timeQuestion.Warning(fmt.Sprintf("%s; the hardware clock is off by %v, and would be used after a power failure until the network is up", now, off.Abs().Round(time.Second)),
			"As root: hwclock --systohc. If the problem recurs, replace the mainboard battery.")
	}
	return timeQuestion.Failed(fmt.Sprintf("%s; the hardware clock shows %s, and neither clock is synchronized", now, c.Hardware.UTC().Format(time.DateTime+" UTC")), advice)
}

// isZoneOffset reports whether d is close to a multiple of 15 minutes, like the difference between two time zones.
func isZoneOffset(d time.Duration) bool {
	return (d - d.Round(15*time.Minute)).Abs() <= maxHardwareClockOffset
}

func (c Clock) sync() qualify.Check {
	const advice = "Install an NTP client (Debian: apt install chrony) and configure reachable time servers. Use the same servers on both hosts and the witness."
	switch {
	case !c.Synchronized:
		return syncQuestion.Failed("the clock is not synchronized: event log times cannot be compared between hosts, and certificates are rejected if it drifts too far", advice)
	case c.MaxError > maxSyncError:
		return syncQuestion.Warning(fmt.Sprintf("it may be off by %v", c.MaxError.Round(100*time.Millisecond)), "Check that the time servers respond (chronyc sources, or timedatectl timesync-status).")
	}
	return syncQuestion.Passed(fmt.Sprintf("synchronized; maximum error %v", c.MaxError.Round(100*time.Microsecond)))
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
	case off > rateFailPPM:
		return rateQuestion.Failed(seen+" only up to the limit: the clock still drifts", advice)
	case off > rateWarnPPM:
		return rateQuestion.Warning(seen, advice)
	}
	return rateQuestion.Passed(seen)
}
