package raftstate

// ShouldStop reports whether the guest should shut down, for a stop or a reboot.
func (a Assignment) ShouldStop() bool { return a.Desired == DesiredStopped || a.Reboot }

// CanReboot returns why the guest can't be rebooted, or "".
func (a Assignment) CanReboot() string {
	switch {
	case !a.Runs() || a.IsGone(a.Primary):
		return "the guest is not running; start or resume it instead"
	case a.Desired != DesiredRunning:
		return "the guest is being stopped; start it instead"
	}
	return ""
}

// endReboot runs after every command. A stop request cancels the reboot. A boot after a failure completes it, unless
// pending hardware changes still need the stop.
func (a *Assignment) endReboot(k Kind, restartedBefore Term) {
	booted := k == Start || a.Restarted != restartedBefore && a.Restarts()
	if !a.Runs() || a.Desired != DesiredRunning || booted && a.Waiting.IsZero() {
		a.Reboot = false
	}
}
