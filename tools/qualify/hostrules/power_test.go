package hostrules

import "testing"

func TestPower(t *testing.T) {
	tco := WatchdogDevice{Device: "/dev/watchdog0", Identity: "iTCO_wdt"}
	armed, soft := tco, WatchdogDevice{Device: "/dev/watchdog0", Identity: "Software Watchdog"}
	armed.Armed = true
	ours := armed
	ours.Ours = true
	noFence := answer{"skipped power.fence", "safe without"}
	for _, c := range []struct {
		name string
		p    Power
		want []answer
	}{
		{"a server's watchdog and a management controller", Power{Watchdog: "/dev/watchdog", Devices: []WatchdogDevice{tco}, Fences: []Fence{{Host: "b", Agent: "fence_ipmilan", Power: "on"}}}, nil},
		{"the daemon holds it", Power{Watchdog: "/dev/watchdog", Devices: []WatchdogDevice{ours}}, []answer{noFence}},
		{"systemd holds it", Power{Watchdog: "/dev/watchdog0", Devices: []WatchdogDevice{armed}}, []answer{noFence, {"failed power.watchdog", "RuntimeWatchdogSec="}}},
		{"softdog", Power{Watchdog: "/dev/watchdog", Devices: []WatchdogDevice{soft}}, []answer{noFence, {"warning power.watchdog", "not if the kernel hangs"}}},
		{"not used", Power{Devices: []WatchdogDevice{tco}}, []answer{noFence, {"warning power.watchdog", `watchdog = "/dev/watchdog0"`}}},
		{"none", Power{}, []answer{noFence, {"warning power.watchdog", "kernel.panic = 10"}}},
		{"none, and it boots after a panic", Power{PanicSeconds: 10}, []answer{noFence, {"warning power.watchdog", "a hung host needs a manual reset"}}},
		{"its driver is not loaded", Power{Watchdog: "/dev/watchdog"}, []answer{noFence, {"failed power.watchdog", "/etc/modules-load.d"}}},
		{"the fence device does not answer", Power{Watchdog: "/dev/watchdog", Devices: []WatchdogDevice{tco}, Fences: []Fence{{Host: "b", Agent: "fence_ipmilan", Error: "the fence agent did not end in time"}}},
			[]answer{{"failed power.fence", "pollux fence test b"}}},
	} {
		expect(t, c.name, c.p.Checks(), c.want...)
	}
}

func TestLimits(t *testing.T) {
	const most = 1<<63 - 1
	for _, c := range []struct {
		name string
		l    Limits
		want []answer
	}{
		{"systemd's defaults", Limits{Files: 524288, Daemon: true, SystemFiles: most, SystemOpen: 2400}, nil},
		{"a shell's", Limits{Files: 1024, SystemFiles: most, SystemOpen: 2400}, []answer{{"warning limits.files", "LimitNOFILE="}}},
		{"used up", Limits{Files: 524288, Daemon: true, SystemFiles: 100_000, SystemOpen: 95_000}, []answer{{"failed limits.system-files", "fs.file-max"}}},
	} {
		expect(t, c.name, c.l.Checks(), c.want...)
	}
}
