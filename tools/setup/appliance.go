package setup

import (
	"os"
	"path/filepath"
	"strings"
)

// watchdogDevice is that of the driver that was loaded first. An appliance always has one.
const watchdogDevice = "/dev/watchdog"

// ForAppliance adds to the wish what the appliance's installer has been told, which it has left beside the configuration. It reports whether this
// machine is an appliance.
func (w *Options) ForAppliance(config string) bool {
	role, _ := os.ReadFile(filepath.Join(filepath.Dir(config), "appliance")) // other machines have none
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
