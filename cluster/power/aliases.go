// Package power keeps the import path that these types had in the declarations of package console in release 0.2.0.
// New code uses cluster/hostinfo.
package power

import "github.com/pollux-ha/pollux/cluster/hostinfo"

type (
	DeviceInfo   = hostinfo.FenceDevice
	Info         = hostinfo.Fencing
	Report       = hostinfo.FenceReport
	WatchdogInfo = hostinfo.Watchdog
)
