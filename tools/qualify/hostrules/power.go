package hostrules

import (
	"fmt"
	"strings"

	"github.com/pollux-ha/pollux/internal/textfmt"
	"github.com/pollux-ha/pollux/tools/qualify"
)

// Power describes what stops a failed host: its own watchdog, and the fence devices with which it powers off others.
type Power struct {
	// Watchdog is the configured device, such as "/dev/watchdog", or empty.
	Watchdog string
	// Devices lists the kernel's watchdog devices.
	Devices []WatchdogDevice
	// PanicSeconds is how long the kernel waits after a panic before it reboots. 0 means forever.
	PanicSeconds int
	// Fences lists the configured fence devices.
	Fences []Fence
}

// WatchdogDevice is a watchdog device, as its driver describes it.
type WatchdogDevice struct {
	Device   string // "/dev/watchdog0"
	Identity string // "iTCO_wdt"
	Armed    bool
	Ours     bool // armed by this host's daemon
}

// Fence is the response of a host's fence device.
type Fence struct {
	Host, Agent string
	Power       string // "on" or "off"
	Error       string // why the query failed
}

var watchdogQuestion = qualify.Question{ID: "power.watchdog", Area: AreaPower, Title: "Watchdog"}

// Checks evaluates the watchdog and the fence devices.
func (p Power) Checks() []qualify.Check {
	checks := []qualify.Check{p.watchdog()}
	for _, f := range p.Fences {
		checks = append(checks, f.check())
	}
	if len(p.Fences) == 0 {
		q := qualify.Question{ID: "power.fence", Area: AreaPower, Title: "Fence devices"}
		checks = append(checks, q.Skipped("none configured; guests are safe without them"))
	}
	return checks
}

// configured returns the configured device, or nil. /dev/watchdog is the legacy name of /dev/watchdog0.
func (p Power) configured() *WatchdogDevice {
	for i := range p.Devices {
		if d := &p.Devices[i]; d.Device == p.Watchdog || p.Watchdog == "/dev/watchdog" && d.Device == "/dev/watchdog0" {
			return d
		}
	}
	return nil
}

// software reports whether the device is a software watchdog.
func (d WatchdogDevice) software() bool {
	return strings.Contains(strings.ToLower(d.Identity), "software")
}

func (p Power) watchdog() qualify.Check {
	if p.Watchdog == "" {
		return p.noWatchdog()
	}
	d := p.configured()
	switch {
	case d == nil:
		return watchdogQuestion.Failed(fmt.Sprintf("the configured device %s does not exist", p.Watchdog),
			"Load its driver, now and at boot (/etc/modules-load.d). Distributions blacklist some watchdog drivers (/etc/modprobe.d, /lib/modprobe.d).")
	case d.Armed && !d.Ours:
		return watchdogQuestion.Failed(fmt.Sprintf("%s (%s) is in use by another process", p.Watchdog, d.Identity),
			"Only one process can use it: remove RuntimeWatchdogSec= from /etc/systemd/system.conf, or stop the watchdog daemon.")
	case d.software():
		return watchdogQuestion.Warning(fmt.Sprintf("%s is a software watchdog (%s): it resets the host if processes hang, but not if the kernel hangs", p.Watchdog, d.Identity),
			"Use the hardware watchdog if there is one.")
	}
	return watchdogQuestion.Passed(fmt.Sprintf("%s (%s)", p.Watchdog, d.Identity))
}

// noWatchdog returns the check for a host with no configured watchdog.
func (p Power) noWatchdog() qualify.Check {
	stays, panics := "a hung host needs a manual reset", ""
	if p.PanicSeconds == 0 {
		stays, panics = "a host needs a manual reset after a hang or kernel panic", " Also set kernel.panic = 10."
	}
	for _, d := range p.Devices {
		if !d.Armed {
			return watchdogQuestion.Warning(fmt.Sprintf("%s (%s) is present but not used: %s", d.Device, d.Identity, stays),
				fmt.Sprintf("Add it to the configuration: [fencing] watchdog = \"%s\".%s", d.Device, panics))
		}
	}
	return watchdogQuestion.Warning("none is used: "+stays,
		"Load the hardware watchdog driver (iTCO_wdt, sp5100_tco, ipmi_watchdog, hpwdt) or softdog, and add it to the configuration: [fencing] watchdog = \"/dev/watchdog\"."+panics)
}

func (f Fence) check() qualify.Check {
	q := qualify.Question{ID: "power.fence", Area: AreaPower, Title: "Fence device of " + f.Host}
	if f.Error != "" {
		return q.Failed(f.Error, fmt.Sprintf("Correct [fencing.hosts.%s], then test it: `pollux fence test %s`.", f.Host, textfmt.Shell(f.Host)))
	}
	return q.Passed(fmt.Sprintf("%s reports that the host is %s", f.Agent, f.Power))
}
