package watchdog

import (
	"os"
	"path/filepath"
	"strings"
)

// MayRun reports whether a watchdog device may be armed, according to sysfs at sysDir. That has no information on
// drivers that don't use the watchdog core, such as ipmi_watchdog, or without CONFIG_WATCHDOG_SYSFS. MayRun then
// returns true.
func MayRun(sysDir, device string) bool {
	class := filepath.Join(sysDir, "class")
	name := filepath.Base(device)
	if name == "watchdog" {
		// This is an alias of the first watchdog, unless a legacy driver has taken the name.
		name = "watchdog0"
		if _, err := os.Stat(filepath.Join(sysDir, "module", "ipmi_watchdog")); err == nil || parent(class, "misc", "watchdog") != parent(class, "watchdog", name) {
			return true
		}
	}
	state, err := os.ReadFile(filepath.Join(class, "watchdog", name, "state"))
	return err != nil || strings.TrimSpace(string(state)) == "active"
}

// parent returns the hardware that a device belongs to, or "" if the kernel names none.
func parent(class, kind, name string) string {
	path, _ := filepath.EvalSymlinks(filepath.Join(class, kind, name, "device"))
	return path
}
