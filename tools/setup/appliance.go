package setup

import (
	"os"
	"path/filepath"
	"strings"
)

// watchdogDevice is the device of the first watchdog driver that was loaded. An appliance always has one.
const watchdogDevice = "/dev/watchdog"

// ForAppliance applies the role that the appliance's installer has saved next to the configuration file. It reports
// whether this machine is an appliance.
func (w *Options) ForAppliance(config string) bool {
	role, _ := os.ReadFile(filepath.Join(filepath.Dir(config), "appliance")) // only appliances have this file
	switch strings.TrimSpace(string(role)) {
	case "witness":
		w.Witness = true
	case "host":
		w.Watchdog = watchdogDevice
	default:
		return false
	}
	return true
}
