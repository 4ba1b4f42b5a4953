package hostrules

import (
	"fmt"
	"strings"

	"github.com/pollux-ha/pollux/internal/textfmt"
	"github.com/pollux-ha/pollux/tools/qualify"
)

// Power is what keeps a lost host down: its watchdog, and the devices with which it switches others off.
type Power struct {
	// Watchdog is the device that the configuration names, "/dev/watchdog"; empty: none.
	Watchdog string
	// Dogs are the kernel's.
	Dogs []Dog
	// PanicSeconds is how long the kernel stands still after a panic before it boots again; 0: for ever.
	PanicSeconds int
	// Fences are the configuration's.
	Fences []Fence
}

// Dog is a watchdog device, as its driver describes it.
type Dog struct {
	Device   string // "/dev/watchdog0"
	Identity string // "iTCO_wdt"
	Armed    bool
	Ours     bool // the daemon of this host has armed it
}

// Fence is the answer of a host's fence device.
type Fence struct {
	Host, Agent string
	Power       string // "on" or "off"
	Error       string // why there is no answer
}

var askWatchdog = qualify.Question{ID: "power.watchdog", Area: AreaPower, Title: "Watchdog"}

// Checks judges it.
func (p Power) Checks() []qualify.Check {
	checks := []qualify.Check{p.watchdog()}
	for _, f := range p.Fences {
		checks = append(checks, f.check())
	}
	if len(p.Fences) == 0 {
		ask := qualify.Question{ID: "power.fence", Area: AreaPower, Title: "Fence devices"}
		checks = append(checks, ask.Skipped("none configured; guests are safe without them"))
	}
	return checks
}

// named finds the device of the configuration. /dev/watchdog is the first one under its old name.
func (p Power) named() *Dog {
	for i := range p.Dogs {
		if d := &p.Dogs[i]; d.Device == p.Watchdog || p.Watchdog == "/dev/watchdog" && d.Device == "/dev/watchdog0" {
			return d
		}
	}
	return nil
}

// software says whether a device is a program of the kernel's.
func (d Dog) software() bool { return strings.Contains(strings.ToLower(d.Identity), "software") }

func (p Power) watchdog() qualify.Check {
	if p.Watchdog == "" {
		return p.unwatched()
	}
	d := p.named()
	switch {
	case d == nil:
		return askWatchdog.Failed(fmt.Sprintf("the configured device %s does not exist", p.Watchdog),
			"Load its driver, now and at boot (/etc/modules-load.d). Distributions blacklist some watchdog drivers (/etc/modprobe.d, /lib/modprobe.d).")
	case d.Armed && !d.Ours:
		return askWatchdog.Failed(fmt.Sprintf("%s (%s) is in use by another process", p.Watchdog, d.Identity),
			"Only one process can use it: remove RuntimeWatchdogSec= from /etc/systemd/system.conf, or stop the watchdog daemon.")
	case d.software():
		return askWatchdog.Warning(fmt.Sprintf("%s is a software watchdog (%s): it resets the host if processes hang, but not if the kernel hangs", p.Watchdog, d.Identity),
			"Use the hardware watchdog if there is one.")
	}
	return askWatchdog.Passed(fmt.Sprintf("%s (%s)", p.Watchdog, d.Identity))
}

// unwatched is about a host whose configuration names no watchdog.
func (p Power) unwatched() qualify.Check {
	stays, panics := "a hung host needs a manual reset", ""
	if p.PanicSeconds == 0 {
		stays, panics = "a host needs a manual reset after a hang or kernel panic", " Also set kernel.panic = 10."
	}
	for _, d := range p.Dogs {
		if !d.Armed {
			return askWatchdog.Warning(fmt.Sprintf("%s (%s) is present but not used: %s", d.Device, d.Identity, stays),
				fmt.Sprintf("Add it to the configuration: [fencing] watchdog = \"%s\".%s", d.Device, panics))
		}
	}
	return askWatchdog.Warning("none is used: "+stays,
		"Load the hardware watchdog driver (iTCO_wdt, sp5100_tco, ipmi_watchdog, hpwdt) or softdog, and add it to the configuration: [fencing] watchdog = \"/dev/watchdog\"."+panics)
}

func (f Fence) check() qualify.Check {
	ask := qualify.Question{ID: "power.fence", Area: AreaPower, Title: "Fence device of " + f.Host}
	if f.Error != "" {
		return ask.Failed(f.Error, fmt.Sprintf("Correct [fencing.hosts.%s], then test it: `pollux fence test %s`.", f.Host, textfmt.Shell(f.Host)))
	}
	return ask.Passed(fmt.Sprintf("%s reports that the host is %s", f.Agent, f.Power))
}
