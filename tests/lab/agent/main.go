// Command agent is the first process of a lab host.
package main

import (
	"fmt"
	"os"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"github.com/pollux-ha/pollux/tools/emulated/hostinit"
)

func main() {
	if os.Getpid() == 1 {
		if err := awaitTSCCalibration(); err != nil {
			fmt.Println("agent: wait for the TSC calibration:", err)
		}
	}
	hostinit.Main()
}

// awaitTSCCalibration waits until the kernel has refined its first estimate of the TSC rate, about a second after boot.
// QEMU's CPUs have no constant TSC, so KVM keeps the rate that it finds when it is loaded. The first estimate can be
// 600 ppm off, and a guest can't move between hosts that differ by 250.
func awaitTSCCalibration() error {
	if err := os.MkdirAll("/sys", 0o755); err != nil {
		return err
	}
	if err := unix.Mount("sysfs", "/sys", "sysfs", 0, ""); err != nil {
		return err
	}
	for {
		sources, err := os.ReadFile("/sys/devices/system/clocksource/clocksource0/available_clocksource")
		if err != nil {
			return err
		}
		if !strings.Contains(string(sources), "tsc-early") {
			return unix.Unmount("/sys", 0)
		}
		time.Sleep(50 * time.Millisecond)
	}
}
